#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "common/base/consistency.h"
#include "common/base/time.h"

namespace coppice::proxy {

struct HedgeOptions {
  // No read is late sooner. Scheduling and CPU quotas stall healthy nodes for less.
  Micros delay_min = 30 * kMillisecond;
  std::int64_t percent = 3;  // of the reads sent
  std::int64_t burst = 20;   // hedges that can be saved up
};

// Linearizable reads wait for a ReadIndex round and other reads seldom do, so latencies are only
// compared within these two classes.
constexpr std::size_t kLatencyClasses = 2;
constexpr std::size_t LatencyClassOf(ReadMode mode) {
  return mode == ReadMode::kLinearizable ? 0 : 1;
}

// HedgePolicy decides when a proxy loop's read is late, and how many late reads may be sent to a
// second backend (ADR 0018).
//
// A read is late after three times the usual latency. That is the median of the last nine 100 ms
// intervals' mean latencies, so a lasting change moves it within a second and a single stall does
// not. The budget is a token bucket that reads fill, and an ejection refills.
// Pure. Thread: its loop's.
class HedgePolicy {
 public:
  explicit HedgePolicy(const HedgeOptions& options);

  // A read that may be hedged was sent. Returns how long to wait for its answer. That is
  // Delay(mode), except for one read a second while the budget is unused: it gets `delay_min`, so
  // that a backend whose slowness has become usual is still compared with another.
  Micros Sent(Time now, ReadMode mode);
  void Answered(Time now, ReadMode mode, Micros latency);
  Micros Delay(ReadMode mode) const { return latencies_[LatencyClassOf(mode)].delay; }
  Micros Usual(ReadMode mode) const { return latencies_[LatencyClassOf(mode)].usual; }

  bool HasBudget() const { return tokens_ >= kHedgeCost; }
  void Spend() { tokens_ -= kHedgeCost; }
  void Refill() { tokens_ = options_.burst * kHedgeCost; }

 private:
  static constexpr std::int64_t kHedgeCost = 100;  // a read earns `percent`
  struct Latencies {
    std::array<Micros, 9> means{};  // a ring
    std::size_t next = 0;
    Time interval_end = 0;
    Micros sum = 0;
    std::int64_t count = 0;
    Micros usual = 0;
    Micros delay = 0;
  };

  void EndInterval(Latencies& latencies) const;

  const HedgeOptions options_;
  std::array<Latencies, kLatencyClasses> latencies_;
  std::int64_t tokens_;
  Time compare_at_ = 0;
};

}  // namespace coppice::proxy
