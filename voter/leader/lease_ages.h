#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"

namespace coppice::replica {

// LeaseAges measures, on every voter, how long ago each lease's log entries were applied and how
// long the current term has lasted. A new leader uses it to continue its predecessors' countdowns.
//
// Its clock never runs faster than real time, and stops while no leader is confirmed, because
// clients cannot renew then. Pure; thread: the core loop's.
class LeaseAges {
 public:
  // The time since the previous call counts as far as `confirmed_until`.
  void Advance(Time now, Time confirmed_until) {
    clock_ += std::max<Micros>(std::min(now, confirmed_until) - advanced_at_, 0);
    advanced_at_ = now;
  }
  // `term` is that of the last applied entry.
  void SetTerm(Term term) {
    if (term == term_) return;
    term_ = term;
    term_began_ = clock_;
  }
  void Applied(const mvcc::LeaseChange& change);
  // Must be called when the store skips entries, because they may have renewed any lease.
  void Reset();

  Micros TermAge() const { return clock_ - term_began_; }
  // The time since the lease's last entry. Empty if that was not seen, and may be within its TTL.
  std::optional<Micros> Age(const mvcc::Lease& lease) const;
  // An upper bound of the lease's remaining time. Applied must have seen all changes to `lease`.
  Micros Remaining(const mvcc::Lease& lease) const;

 private:
  struct Record {  // by clock_
    Micros applied = 0;
    Micros expires = kNever;  // the earliest of the checkpoints since the last renewal
  };

  Micros clock_ = 0;
  Time advanced_at_ = kNever;
  Term term_;
  Micros term_began_ = 0;
  std::map<std::int64_t, Record> records_;  // a lease without one is unchanged since clock_ was 0
};

}  // namespace coppice::replica
