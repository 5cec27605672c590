#pragma once

#include <string>

#include "test/sim/process.h"

namespace coppice::sim {

// While a TraceFile lives, a world's events and its processes' log lines go to `path`, or to
// standard output if that is "-". An empty path silences the log. One at a time.
class TraceFile {
 public:
  TraceFile(Fabric& fabric, const std::string& path);
  ~TraceFile();
  TraceFile(const TraceFile&) = delete;
  TraceFile& operator=(const TraceFile&) = delete;

 private:
  Trace& trace_;
};

}  // namespace coppice::sim
