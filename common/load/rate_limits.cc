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
  names_users_ = std::any_of(buckets_.begin(), buckets_.end(),
                             [](const auto& bucket) { return !bucket->limit.user.empty(); });
}

Buckets LimitsView::Match(std::string_view user, const Address& address) const {
  Buckets matching;
  for (const auto& bucket : buckets_) {
    if (bucket->limit.Matches(user, address)) matching.push_back(bucket);
  }
  return matching;
}

Status RefusalBy(const Limit& limit) {
  return MakeStatus(StatusCode::kResourceExhausted,
                    "coppice: rate limit \"" + limit.name + "\" exceeded");
}

}  // namespace coppice::load
