#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::raft {

// Pulse knows how regularly a follower's leader speaks, and from that, when its silence means that
// it hangs or is cut off. On a quiet machine that is after two and a half heartbeats. A leader that
// was late once is likely to be much later next time, as under a CPU quota. So ten times its
// lateness is added, which is forgotten by half every ten seconds. The follower waits an election
// timeout at most, and that long in a leader's first ten seconds.
//
// Only time in which the follower itself runs counts as silence: messages of the leader may lie
// unread behind a pause. So the time since the leader spoke is counted in short steps, each of them
// once the follower was woken for it. A pause may count as lateness, which only makes it wait
// longer. Pure. Thread: the core's.
class Pulse {
 public:
  Pulse(Micros heartbeat_interval, Micros election_timeout)
      : heartbeat_(heartbeat_interval), election_timeout_(election_timeout) {}

  // Another leader, or none: nothing is known of it.
  void Reset(Time now);
  // The leader has spoken.
  void Heard(Time now);
  // A message has been arriving for so long. A congested link also loses packets, so this counts as
  // lateness.
  void Delayed(Micros delay) {
    lateness_ = std::max(lateness_, std::min(delay, election_timeout_) - OnTime());
  }
  // Counts a step of silence, if one is due.
  void Count(Time now);
  // When Count is due next; kNever where more silence changes nothing.
  Time next() const {
    return known_ && !stopped() ? counted_at_ + std::min(Step(), Patience() - silence_) : kNever;
  }

  // The leader seems to be gone: time to ask the others.
  bool stopped() const { return known_ && silence_ >= Patience(); }
  // Whether another voter that asks may be right.
  bool doubtful(Time now) const { return known_ && SilenceAt(now) >= Patience() - heartbeat_ / 2; }

 private:
  static constexpr Micros kWindow = 10 * kSecond;
  static constexpr int kLatenessWeight = 10;

  Micros OnTime() const { return heartbeat_ * 5 / 4; }  // a longer silence is lateness
  Micros Step() const { return silence_ == 0 ? OnTime() : heartbeat_ / 4; }
  // A timer that fires a little late is no pause.
  Micros SilenceAt(Time now) const {
    return silence_ + std::clamp<Micros>(now - counted_at_, 0, Step() + heartbeat_ / 10);
  }
  Micros Patience() const {
    const Micros lateness = std::max(lateness_, lateness_before_);
    return std::min(heartbeat_ * 5 / 2 + kLatenessWeight * lateness, election_timeout_);
  }

  const Micros heartbeat_;
  const Micros election_timeout_;
  Micros silence_ = 0;   // counted so far
  Time counted_at_ = 0;  // up to here; at first when the leader spoke
  Time window_from_ = 0;
  bool known_ = false;          // a whole window has passed
  Micros lateness_ = 0;         // the most in this window
  Micros lateness_before_ = 0;  // and what is remembered of those before
};

}  // namespace coppice::raft
