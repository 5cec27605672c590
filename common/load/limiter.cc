#include "common/load/limiter.h"

#include <algorithm>

namespace coppice::load {
namespace {

constexpr double kNewResponseWeight = 0.25;

std::uint64_t LeadingOnes(int count) {
  return count <= 0 ? 0 : ~std::uint64_t{0} << (64 - std::min(count, 64));
}

double CostOf(double amount, auto rate) {
  return rate == 0 ? 0 : amount * kSecond / static_cast<double>(rate);
}

// A request that is larger than the burst waits for a full bucket, and leaves a debt.
Micros WaitFor(double paid_at, Time now, double cost) {
  const double owed = std::max(paid_at - static_cast<double>(now), 0.0);
  return static_cast<Micros>(owed + std::min<double>(cost, kLimitBurst) - kLimitBurst);
}

void AddCost(double& paid_at, Time now, double cost) {
  paid_at = std::min(std::max(paid_at, static_cast<double>(now)) + cost,
                     static_cast<double>(now + kLimitDebtMax));
}

}  // namespace

bool Network::Contains(const Address& address) const {
  return ((address.high ^ first.high) & LeadingOnes(bits)) == 0 &&
         ((address.low ^ first.low) & LeadingOnes(bits - 64)) == 0;
}

Verdict Reserve(const Buckets& buckets, Time now, std::uint64_t request_bytes, Micros wait_max) {
  Verdict verdict;
  for (const auto& bucket : buckets) {
    verdict.estimate = std::max(verdict.estimate, bucket->response_bytes);
  }
  const double bytes = static_cast<double>(request_bytes) + verdict.estimate;
  for (const auto& bucket : buckets) {
    const Limit& limit = bucket->limit;
    verdict.wait =
        std::max({verdict.wait, WaitFor(bucket->requests_paid_at, now, CostOf(1, limit.requests)),
                  WaitFor(bucket->bytes_paid_at, now, CostOf(bytes, limit.bytes))});
    if (verdict.wait > wait_max) return {.refused_by = &limit};
  }
  for (const auto& bucket : buckets) {
    AddCost(bucket->requests_paid_at, now, CostOf(1, bucket->limit.requests));
    AddCost(bucket->bytes_paid_at, now, CostOf(bytes, bucket->limit.bytes));
  }
  return verdict;
}

void Settle(const Buckets& buckets, Time now, double estimate,
            std::optional<std::uint64_t> response_bytes) {
  const auto bytes = static_cast<double>(response_bytes.value_or(0));
  for (const auto& bucket : buckets) {
    if (bucket->limit.bytes == 0) continue;
    AddCost(bucket->bytes_paid_at, now, CostOf(bytes - estimate, bucket->limit.bytes));
    if (!response_bytes) continue;
    bucket->response_bytes += (bytes - bucket->response_bytes) * kNewResponseWeight;
  }
}

Buckets Rebuild(const Buckets& old, const std::vector<Limit>& limits) {
  Buckets buckets;
  for (const Limit& limit : limits) {
    const auto same = std::find_if(old.begin(), old.end(),
                                   [&](const auto& bucket) { return bucket->limit == limit; });
    buckets.push_back(same != old.end() ? *same : std::make_shared<Bucket>(Bucket{limit}));
  }
  return buckets;
}

}  // namespace coppice::load
