#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::replica {

// UpstreamPatience decides when a learner's upstream counts as stuck, from the ReadIndex rounds
// that it completes and the entries that it sends.
//
// It waits longer where rounds take long, and twice as long for each upstream in a row that
// completed none, or none ever would. When all nodes are busy, another upstream always looks
// fresher, and a switch only loses the rounds in flight. So the next switch waits four times as
// long. Pure.
class UpstreamPatience {
 public:
  static constexpr int kOldHeartbeats = 10;  // since the newest completed round was sent

  explicit UpstreamPatience(Micros heartbeat) : heartbeat_(heartbeat) {}

  void Subscribed(Time now) { since_ = fed_at_ = now; }
  // Another upstream is about to replace this one.
  void Replaced(Time now, bool for_slowness) {
    if (!has_served()) fruitless_ = std::min(fruitless_ + 1, kFruitlessMax);
    if (for_slowness) patient_until_ = now + kPatientFor;
  }
  void RoundCompleted(Time now, Time sent_at) {
    round_sent_at_ = std::max(round_sent_at_, sent_at);
    round_done_at_ = now;
    round_took_ = std::min(now - sent_at, kRoundHeartbeatsMax * heartbeat_);
    fruitless_ = 0;
  }
  void GotHeartbeat(Time now) { heartbeat_at_ = now; }
  // The answers to rounds queue behind a backlog.
  void GotBacklog(Time now) { fed_at_ = now; }
  // They also queue behind a large frame, and a switch would discard the part that has arrived. It
  // is still worth a try once rounds are very old, because only this link may be narrow.
  void GotPartialFrame(Time now) {
    if (now - heartbeat_at_ <= heartbeat_) return;
    const Micros age = now - std::max(round_sent_at_, since_);
    if (age < (kReceivingHeartbeats * heartbeat_) << fruitless_) fed_at_ = now;
  }

  Time StuckAt() const {
    const bool patient = std::max(since_, round_done_at_) < patient_until_;
    const Micros heartbeat = heartbeat_ << std::max(patient ? kPatientDoublings : 0, fruitless_);
    const Micros stuck = kStuckHeartbeats * std::max(heartbeat, round_took_);
    return std::min(std::max(round_done_at_, fed_at_) + stuck,
                    std::max(round_sent_at_, fed_at_) + kOldHeartbeats * heartbeat);
  }
  bool has_served() const { return round_done_at_ > since_; }  // a round, since the subscription
  Time round_sent_at() const { return round_sent_at_; }        // of the newest completed one

 private:
  static constexpr int kStuckHeartbeats = 3;  // without a completed round
  static constexpr int kReceivingHeartbeats = 50;
  static constexpr int kRoundHeartbeatsMax = 10;  // a longer round says nothing about the link
  static constexpr int kFruitlessMax = 5;
  static constexpr Micros kPatientFor = 30 * kSecond;
  static constexpr int kPatientDoublings = 2;

  const Micros heartbeat_;
  Time since_ = 0;
  Time fed_at_ = 0;
  Time heartbeat_at_ = 0;
  Time round_sent_at_ = 0;
  Time round_done_at_ = 0;
  Micros round_took_ = 0;
  int fruitless_ = 0;  // upstreams in a row that were left before they had completed a round
  Time patient_until_ = 0;
};

}  // namespace coppice::replica
