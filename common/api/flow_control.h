#pragma once

#include <cstdint>

#include "common/base/shared_bytes.h"
#include "common/base/time.h"

namespace coppice::api {

// FlowControl lets the code that serves a request ask about its caller's capacity, and tell the
// caller why it waits (docs/internals/queues.md). Each method passes the call on to `caller_`, so a
// class overrides only those that it acts on. Without a `caller_`, the defaults describe a caller
// that always waits and always has capacity. Thread: the request's loop's.
class FlowControl {
 public:
  // False once the client has canceled, or is gone: work that has not begun may be dropped.
  virtual bool IsAwaited() const { return caller_ == nullptr || caller_->IsAwaited(); }
  // Asked before a large answer to a read is made. True: the client has no room for `bytes` now.
  // This request gets no answer then, and the read is served anew once there is room.
  virtual bool Postpone(std::uint64_t bytes) {
    return caller_ != nullptr && caller_->Postpone(bytes);
  }
  // The response follows at once with these bytes, which may be kept by reference.
  virtual void OnShared(const SharedBytes& response) {
    if (caller_ != nullptr) caller_->OnShared(response);
  }

  // Whether there is memory for the request to wait for a rate limit, or for its refusal by one.
  virtual bool MayDelay(bool refused) const {
    return caller_ == nullptr || caller_->MayDelay(refused);
  }
  // A rate limit delays the request by `wait`, or refuses it after that time.
  virtual void OnLimited(Micros wait) {
    if (caller_ != nullptr) caller_->OnLimited(wait);
  }
  // The write has begun to wait for read lease holders, and must give up any capacity that it
  // shares with other clients. May be called repeatedly.
  virtual void OnHeld() {
    if (caller_ != nullptr) caller_->OnHeld();
  }

  // A proxy has put the request into that group (DelaySource::Explain). Returns true if the caller
  // enforces the deadline, and then stops awaiting the answer, so that the proxy need not track it.
  virtual bool OnGrouped(std::uint64_t group) {
    return caller_ != nullptr && caller_->OnGrouped(group);
  }
  // The read is queued behind other responses. Restarts its default timeout and returns the new
  // deadline, or returns 0 if the deadline is fixed.
  virtual Time ExtendDeadline() { return caller_ == nullptr ? 0 : caller_->ExtendDeadline(); }

 protected:
  ~FlowControl() = default;

  FlowControl* caller_ = nullptr;  // not owned
};

}  // namespace coppice::api
