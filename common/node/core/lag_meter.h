#pragma once

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/node/core/wait_times.h"
#include "common/node/lag.h"

namespace coppice::node {

// LagMeter takes all measurements of how far a voter or learner is behind. It judges nothing:
// DecideLag does (docs/internals/adr/0060-slow-voters.md). Pure.
class LagMeter {
 public:
  // Voters report at least once a second, so one that is silent for so long sets the pace no more.
  static constexpr Micros kReportValid = 3 * kSecond;

  struct Input {
    Index applied{};
    bool pending = false;      // the applied index should advance
    bool awaits_etcd = false;  // an attached cluster has a leader, but completes no ReadIndex round
    bool was_ready = true;     // if not, catching up is a replay, and is forgotten once it ends
  };

  // A wait of `slow_wait` or more is slow.
  explicit LagMeter(Micros slow_wait) : slow_wait_(slow_wait) {}

  // A voter has applied this entry.
  void Reported(Time now, Index applied);
  // Call it before and after applying, because that may hold up the loop.
  void Applying(Time now, Index applied, Index committed);
  // Call it about once a second or more often.
  void Step(Time now, const Input& input);

  const Lag& lag() const { return lag_; }
  Index front() const { return front_; }  // what the most advanced voter has applied

 private:
  const Micros slow_wait_;
  Index committed_;
  Index front_;
  Time reported_at_ = 0;
  GoalTimer to_committed_;
  GoalTimer to_front_;
  GoalTimer standstill_;
  GoalTimer etcd_standstill_;
  Micros slow_waits_ = 0;  // the sum of the latest waits that have ended, back to a fast one
  Lag lag_;
};

}  // namespace coppice::node
