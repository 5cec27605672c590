#pragma once

#include <memory>
#include <string>

#include "common/process/flags/flags.h"

namespace coppice::process {

// StartupProbes answers /livez, /readyz and /health on the client and metrics addresses while a
// node cannot serve yet: it waits for its peers, replays its log or loads its store. It has a
// thread of its own, as those steps block main's. A start that takes less than half a second never
// sees it.
//
// It speaks only HTTP/1.x, and answers other requests with 503. gRPC clients therefore fail to
// connect, and their balancers keep to the nodes that serve. Thread: main's.
class StartupProbes {
 public:
  // `why` is the reason that /readyz gives.
  explicit StartupProbes(const CommonFlags& flags, std::string why = "starting");
  ~StartupProbes();

  void SetReason(std::string why);  // before Stop
  // Releases the addresses, so that the node can listen on them.
  void Stop();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::process
