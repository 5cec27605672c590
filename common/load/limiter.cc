#include "common/load/limiter.h"

#include <algorithm>

#include "common/load/usage.h"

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

// Returns the debt beyond the burst, which may be negative.
Micros AddCost(std::atomic<double>& paid_at, Time now, double cost) {
  double before = paid_at;
  double after = 0;
  do {
    after = std::min(std::max(before, static_cast<double>(now)) + cost,
                     static_cast<double>(now + kLimitDebtMax));
  } while (cost != 0 && !paid_at.compare_exchange_weak(before, after));
  return static_cast<Micros>(after) - now - kLimitBurst;
}

}  // namespace

bool Network::Contains(const Address& address) const {
  return ((address.high ^ first.high) & LeadingOnes(bits)) == 0 &&
         ((address.low ^ first.low) & LeadingOnes(bits - 64)) == 0;
}

bool Limit::Matches(std::string_view caller, const Address& address) const {
  const std::string_view shown = caller.empty() ? kAnonymousUser : caller.substr(0, kNameBytesMax);
  return (user.empty() || user == caller || user == shown) &&
         (!network || network->Contains(address));
}

Verdict Reserve(const Buckets& buckets, Time now, std::uint64_t request_bytes, Micros wait_max,
                std::uint32_t requests) {
  Verdict verdict;
  for (const auto& bucket : buckets) {
    verdict.estimate = std::max(verdict.estimate, bucket->response_bytes.load());
  }
  const double bytes = static_cast<double>(request_bytes) + verdict.estimate;
  for (const auto& bucket : buckets) {
    const Limit& limit = bucket->limit;
    const double cost = CostOf(requests, limit.requests);
    if (requests > 1 && cost > kLimitDebtMax) return {.refused_by = &limit, .too_many = true};
    verdict.wait = std::max({verdict.wait, WaitFor(bucket->requests_paid_at, now, cost),
                             WaitFor(bucket->bytes_paid_at, now, CostOf(bytes, limit.bytes))});
    if (verdict.wait > wait_max) return {.refused_by = &limit};
  }
  for (const auto& bucket : buckets) {
    AddCost(bucket->requests_paid_at, now, CostOf(requests, bucket->limit.requests));
    AddCost(bucket->bytes_paid_at, now, CostOf(bytes, bucket->limit.bytes));
  }
  return verdict;
}

Micros Spend(const Buckets& buckets, Time now, int requests, std::uint64_t bytes) {
  Micros wait = 0;
  for (const auto& bucket : buckets) {
    const Limit& limit = bucket->limit;
    wait = std::max(
        wait, AddCost(bucket->bytes_paid_at, now, CostOf(static_cast<double>(bytes), limit.bytes)));
    if (requests == 0) continue;
    const double cost = CostOf(requests, limit.requests);
    wait = std::max(wait, WaitFor(bucket->requests_paid_at, now, cost));
    AddCost(bucket->requests_paid_at, now, cost);
  }
  return wait;
}

Micros SpendUrgently(const Buckets& buckets, Time now, std::uint64_t request_bytes) {
  Spend(buckets, now, 1, request_bytes);
  Micros wait = 0;
  for (const auto& bucket : buckets) {
    const double cost = std::max(CostOf(1, bucket->limit.requests),
                                 CostOf(static_cast<double>(request_bytes), bucket->limit.bytes));
    wait = std::max(wait, WaitFor(bucket->urgent_paid_at, now, cost));
    AddCost(bucket->urgent_paid_at, now, cost);
  }
  return wait;
}

void Settle(const Buckets& buckets, Time now, double estimate,
            std::optional<std::uint64_t> response_bytes) {
  const auto bytes = static_cast<double>(response_bytes.value_or(0));
  for (const auto& bucket : buckets) {
    if (bucket->limit.bytes == 0) continue;
    AddCost(bucket->bytes_paid_at, now, CostOf(bytes - estimate, bucket->limit.bytes));
    if (!response_bytes) continue;
    const double mean = bucket->response_bytes;
    bucket->response_bytes.store(mean + (bytes - mean) * kNewResponseWeight,
                                 std::memory_order_relaxed);
  }
}

Buckets Rebuild(const Buckets& old, const std::vector<Limit>& limits) {
  Buckets buckets;
  for (const Limit& limit : limits) {
    const auto same = std::find_if(old.begin(), old.end(),
                                   [&](const auto& bucket) { return bucket->limit == limit; });
    buckets.push_back(same != old.end() ? *same : std::make_shared<Bucket>(limit));
  }
  return buckets;
}

}  // namespace coppice::load
