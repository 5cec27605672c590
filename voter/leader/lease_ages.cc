#include "voter/leader/lease_ages.h"

namespace coppice::replica {

void LeaseAges::Applied(const mvcc::LeaseChange& change) {
  const mvcc::Lease& lease = change.lease;
  if (change.kind == mvcc::LeaseChange::Kind::kRevoked) {
    records_.erase(lease.id);
    return;
  }
  Record& record = records_[lease.id];
  record.applied = clock_;
  record.expires =
      lease.remaining == 0 ? kNever : std::min(record.expires, clock_ + lease.remaining * kSecond);
}

void LeaseAges::Reset() {
  *this = LeaseAges();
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

}  // namespace coppice::replica
