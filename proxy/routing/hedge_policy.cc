#include "proxy/routing/hedge_policy.h"

#include <algorithm>

namespace coppice::proxy {
namespace {

constexpr Micros kLatencyInterval = 100 * kMillisecond;
constexpr Micros kCompareInterval = 1 * kSecond;
constexpr Micros kLateFactor = 3;

}  // namespace

HedgePolicy::HedgePolicy(const HedgeOptions& options)
    : options_(options), tokens_(options.burst * kHedgeCost) {
  for (Latencies& latencies : latencies_) latencies.delay = options.delay_min;
}

Micros HedgePolicy::Sent(Time now, ReadMode mode) {
  const std::int64_t full = options_.burst * kHedgeCost;
  tokens_ = std::min(tokens_ + options_.percent, full);
  if (now < compare_at_ || tokens_ < full) return Delay(mode);
  compare_at_ = now + kCompareInterval;
  return options_.delay_min;
}

void HedgePolicy::Answered(Time now, ReadMode mode, Micros latency) {
  Latencies& latencies = latencies_[LatencyClassOf(mode)];
  latencies.sum += latency;
  ++latencies.count;
  if (now < latencies.interval_end) return;
  EndInterval(latencies);
  latencies.interval_end = now + kLatencyInterval;
}

void HedgePolicy::EndInterval(Latencies& latencies) const {
  latencies.means[latencies.next] = latencies.sum / latencies.count;
  latencies.next = (latencies.next + 1) % latencies.means.size();
  latencies.sum = latencies.count = 0;
  auto sorted = latencies.means;
  std::sort(sorted.begin(), sorted.end());
  latencies.usual = sorted[sorted.size() / 2];
  latencies.delay = std::max(options_.delay_min, kLateFactor * latencies.usual);
}

}  // namespace coppice::proxy
