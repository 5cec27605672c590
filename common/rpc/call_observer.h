#pragma once

#include <cstddef>

#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::rpc {

// CallObserver follows the calls of one method, for metrics. Every OnStarted is followed by exactly
// one OnEnded or OnUnanswered, however the call ends. Calls through the JSON gateway are included.
// Sizes are those of uncompressed protobuf messages, without gRPC's prefix. Thread: the server's
// loop.
class CallObserver {
 public:
  virtual ~CallObserver() = default;
  virtual void OnStarted() = 0;
  virtual void OnReceived(std::size_t bytes) = 0;
  virtual void OnSent(std::size_t bytes) = 0;
  virtual void OnEnded(StatusCode code, Micros duration) = 0;
  // The handler had not finished the call when its client left (Cancelled) or its deadline passed
  // (DeadlineExceeded). `timeout` is the client's, or kNever.
  virtual void OnUnanswered(StatusCode code, Micros duration, Micros /*timeout*/) {
    OnEnded(code, duration);
  }
};

}  // namespace coppice::rpc
