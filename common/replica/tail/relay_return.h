#pragma once

#include "common/base/backoff.h"
#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::replica {

// RelayReturn says when a learner that had to leave its configured relay tries it again. Without
// that, every stall would move learners from relays to voters for good. The first attempt comes
// after 15 to 30 s, depending on the node's ID. Each attempt doubles the wait, at most four times,
// until a configured upstream has served for four minutes.
// Pure. Thread: one.
class RelayReturn {
 public:
  explicit RelayReturn(NodeId self)
      : RelayReturn(kWait + static_cast<Micros>(self.value() % kWait)) {}

  Time due() const { return due_; }  // kNever while the upstream is a configured one

  void Subscribed(Time now, bool configured) {
    if (configured) {
      due_ = kNever;
    } else if (due_ == kNever) {
      due_ = now + wait_.Peek();
    }
  }
  // The current upstream has worked for that long.
  void Served(Micros duration) {
    if (due_ == kNever && duration >= kGrowthMax * kWait) wait_.Reset();
  }
  void Attempted(Time now) {
    wait_.Next();
    due_ = now + wait_.Peek();
  }

 private:
  static constexpr Micros kWait = 15 * kSecond;
  static constexpr int kGrowthMax = 16;

  explicit RelayReturn(Micros first) : wait_(first, kGrowthMax * first) {}

  Backoff wait_;
  Time due_ = kNever;
};

}  // namespace coppice::replica
