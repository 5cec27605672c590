#include "common/load/rate_limits.h"

#include <algorithm>

namespace coppice::load {

void RateLimits::Set(const std::vector<Limit>& limits) {
  std::unique_lock lock(mutex_);
  const Buckets old = buckets_;
  lock.unlock();  // the loops must not wait for the comparisons
  Buckets rebuilt = Rebuild(old, limits);
  lock.lock();
  buckets_ = std::move(rebuilt);
  ++version_;
}

Verdict RateLimits::Reserve(const Buckets& buckets, Time now, std::uint64_t request_bytes,
                            Micros wait_max) {
  const std::lock_guard lock(mutex_);
  const Verdict verdict = load::Reserve(buckets, now, request_bytes, wait_max);
  if (verdict.refused_by != nullptr) ++refused_;
  if (verdict.wait > 0) ++delayed_;
  return verdict;
}

void RateLimits::Settle(const Buckets& buckets, Time now, double estimate,
                        std::optional<std::uint64_t> response_bytes) {
  const std::lock_guard lock(mutex_);
  load::Settle(buckets, now, estimate, response_bytes);
}

void LimitsView::Copy() {
  const std::lock_guard lock(limits_->mutex_);
  version_ = limits_->version_;
  buckets_ = limits_->buckets_;
}

Buckets LimitsView::Match(const auth::Access& caller, const Address& address) const {
  const std::string_view user = caller.user() == nullptr ? std::string_view() : caller.user()->name;
  const bool root = !user.empty() && caller.CheckRoot() == mvcc::Error::kNone;
  Buckets matching;
  for (const auto& bucket : buckets_) {
    if (root && bucket->limit.user.empty()) continue;
    if (bucket->limit.Matches(user, address)) matching.push_back(bucket);
  }
  return matching;
}

Status RefusalBy(const Limit& limit) {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "coppice: rate limit \"" + limit.name + "\" exceeded");
}

}  // namespace coppice::load
