#pragma once

#include <cstdint>
#include <functional>

#include "voter/attach/calls.h"

namespace coppice::attach {

// Fence stops all of etcd's writes with its CORRUPT alarm; NOSPACE would let deletions and lease
// expiry through. Each cutover attempt raises it under a member ID of its own, so that a leader
// clears only the alarms of attempts that its log records as aborted. Pure.
class Fence {
 public:
  Fence(Context& context, Calls& calls, std::uint64_t own_cluster);

  // For the current attempt.
  void Raise(std::function<void()> done);
  // Lists etcd's alarms, and clears those of aborted attempts.
  void ClearAborted();
  // Whether a write that the CORRUPT alarm has refused may succeed later, in etcd or here.
  bool MayBeOurs() const { return !foreign_alarm_; }

 private:
  void Change(bool activate, std::uint64_t attempt, std::function<void()> done);

  Context& context_;
  Calls& calls_;
  const std::uint64_t base_;  // attempt N uses the member ID base_ + N
  bool listing_ = false;
  bool list_again_ = false;
  bool foreign_alarm_ = false;  // as of the last list
};

}  // namespace coppice::attach
