#pragma once

#include <map>
#include <span>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::voter {

// ReopenTurn lets one voter at a time close its connections to load a snapshot, so that the leader
// keeps its quorum (docs/internals/adr/0060-slow-voters.md). It affects availability, never safety.
//
// A voter claims the turn by telling the others so, over and over until it closes. It has the turn
// after an election timeout, if no other voter's claim stands. A claim stands until its sender is
// seen running without it. Of two claims that cross, the one of the higher ID is withdrawn. Pure.
class ReopenTurn {
 public:
  // A claim ends after so much silence, because its sender may have died.
  static constexpr Micros kPatience = 60 * kSecond;

  struct Heard {
    NodeId from;
    bool claims = false;  // otherwise it only shows that the sender runs
  };

  ReopenTurn(NodeId self, Micros election_timeout) : self_(self), settle_(election_timeout) {}

  // Returns true if a claim is to be sent to all other voters.
  bool Step(Time now, bool wanted, std::span<const Heard> heard) {
    for (const Heard& each : heard) Note(now, each);
    if (!wanted) {
      granted_ = false;
      claimed_at_ = kNever;
      return false;
    }
    std::erase_if(rivals_, [now](const auto& rival) { return now - rival.second >= kPatience; });
    if (!granted_) Contend(now);
    if (now < repeat_at_) return false;
    repeat_at_ = now + settle_ / 10;
    return claimed_at_ != kNever;
  }
  bool granted() const { return granted_; }
  Time NextDeadline() const { return claimed_at_ == kNever ? kNever : repeat_at_; }

 private:
  void Note(Time now, const Heard& heard) {
    if (heard.claims) {
      rivals_[heard.from] = now;
    } else if (const auto rival = rivals_.find(heard.from); rival != rivals_.end()) {
      if (now - rival->second >= settle_) rivals_.erase(rival);
    }
  }
  void Contend(Time now) {
    if (!rivals_.empty()) {
      if (rivals_.begin()->first < self_) claimed_at_ = kNever;
    } else if (claimed_at_ == kNever) {
      claimed_at_ = now;
    } else {
      granted_ = now - claimed_at_ >= settle_;
    }
  }

  const NodeId self_;
  const Micros settle_;
  std::map<NodeId, Time> rivals_;  // when each last claimed the turn
  Time claimed_at_ = kNever;       // of this voter's standing claim
  Time repeat_at_ = 0;
  bool granted_ = false;
};

}  // namespace coppice::voter
