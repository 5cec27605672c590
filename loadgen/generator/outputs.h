#pragma once

#include <cstdio>
#include <memory>
#include <optional>
#include <string>

#include "common/base/status.h"
#include "loadgen/generator/options.h"
#include "test/check/history.h"

namespace coppice::loadgen {

// Outputs owns the files of --json and --record. What they contained before is kept until Write.
// They are written in place and never renamed, because a caller may hold them open, and they may
// be pipes or devices. Thread: one.
class Outputs {
 public:
  // Fails if a path cannot be written, or both name the same file.
  static StatusOr<std::unique_ptr<Outputs>> Open(const Options& options);

  HistoryWriter* history() { return history_ ? &*history_ : nullptr; }
  // Writes the result and completes the history. A failure of one does not prevent the other.
  Status Write(const std::string& json);

 private:
  struct Closer {
    void operator()(std::FILE* file) const { std::fclose(file); }
  };

  Status OpenHistory();
  Status CloseHistory();

  std::string json_path_;  // empty: none
  std::string record_path_;
  // Has no name, and holds the history while `record_path_` still has an earlier one.
  std::unique_ptr<std::FILE, Closer> spool_;
  std::optional<HistoryWriter> history_;
};

}  // namespace coppice::loadgen
