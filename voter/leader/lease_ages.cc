#include "voter/leader/lease_ages.h"

#include <utility>

namespace coppice::voter {

void LeaseAges::Step(Time now, Time confirmed_at, Term term, Micros round_trip) {
  round_trip_ = round_trip;
  Advance(now);
  confirmed_at_ = confirmed_at;
  if (std::exchange(term_, term) != term) term_began_ = clock_;
}

void LeaseAges::Applied(Time now, std::span<const mvcc::LeaseChange> changes) {
  Advance(now);
  for (const auto& [kind, lease] : changes) {
    if (kind == mvcc::LeaseChange::Kind::kRevoked) {
      records_.erase(lease.id);
      continue;
    }
    Record& record = records_[lease.id];
    record.applied = clock_;
    record.expires = lease.remaining == 0
                         ? kNever
                         : std::min(record.expires, clock_ + lease.remaining * kSecond);
  }
}

void LeaseAges::Reset() {
  clock_ = term_began_ = 0;
  advanced_at_ = kNever;
  records_.clear();
}

std::optional<Micros> LeaseAges::Age(const mvcc::Lease& lease) const {
  const auto found = records_.find(lease.id);
  if (found != records_.end()) return clock_ - found->second.applied;
  return clock_ >= lease.ttl * kSecond ? std::optional(clock_) : std::nullopt;
}

// No leader acknowledges a renewal while the log holds a checkpoint, so a checkpoint keeps running.
Micros LeaseAges::Remaining(const mvcc::Lease& lease) const {
  if (lease.remaining == 0) return lease.ttl * kSecond;
  const Micros logged = lease.remaining * kSecond;
  const auto found = records_.find(lease.id);
  const Micros expires = found == records_.end() ? logged : found->second.expires;
  return std::clamp<Micros>(expires - clock_, 0, logged);
}

}  // namespace coppice::voter
