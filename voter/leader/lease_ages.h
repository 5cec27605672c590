#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <span>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"

namespace coppice::voter {

// LeaseAges measures, on every voter, how long ago each lease's log entries were applied and how
// long the current term has lasted. A new leader uses it to continue its predecessors' countdowns.
//
// Its clock never runs faster than real time, and stops while no leader is confirmed, because
// clients cannot renew then. Pure; thread: the core loop's.
class LeaseAges {
 public:
  // `round_interval`: the longest time between two ReadIndex rounds of a working leader.
  LeaseAges(Micros election_timeout, Micros round_interval)
      : round_gap_(round_interval + election_timeout / 4) {}

  // `confirmed_at` is when the newest ReadIndex round began, and `term` that of the last applied
  // entry. `round_trip` is the network's to a quorum, which a proposal takes at least; 0: unknown.
  void Step(Time now, Time confirmed_at, Term term, Micros round_trip);
  void Applied(Time now, std::span<const mvcc::LeaseChange> changes);
  // Must be called when the store skips entries, because they may have renewed any lease.
  void Reset();

  Micros round_trip() const { return round_trip_; }
  Micros RoundGapMax() const { return round_gap_ + round_trip_; }  // more is a stall
  Micros TermAge() const { return clock_ - term_began_; }
  // The time since the lease's last entry. Empty if that was not seen, and may be within its TTL.
  std::optional<Micros> Age(const mvcc::Lease& lease) const;
  // An upper bound of the lease's remaining time. Applied must have seen all changes to `lease`.
  Micros Remaining(const mvcc::Lease& lease) const;

  std::map<Index, Time> old_deadlines;  // by grant; only Mutant::kRevokeByOldDeadline keeps any

 private:
  struct Record {  // by clock_
    Micros applied = 0;
    Micros expires = kNever;  // the earliest of the checkpoints since the last renewal
  };

  void Advance(Time now) {
    clock_ += std::max<Micros>(std::min(now, confirmed_at_ + RoundGapMax()) - advanced_at_, 0);
    advanced_at_ = now;
  }

  Micros round_gap_;
  Micros round_trip_ = 0;
  Time confirmed_at_ = 0;
  Micros clock_ = 0;
  Time advanced_at_ = kNever;
  Term term_;
  Micros term_began_ = 0;
  std::map<std::int64_t, Record> records_;  // a lease without one is unchanged since clock_ was 0
};

}  // namespace coppice::voter
