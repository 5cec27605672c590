#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/load/sketch.h"
#include "common/load/usage.h"

namespace coppice::load {

// Returns the key up to its `depth`-th slash, not counting a leading one. A key with fewer ends at
// its last slash, and one with none is its own prefix.
std::string_view PrefixOf(std::string_view key, int depth);

// Accounting keeps the load of one event loop for the last three to four seconds (ADR 0045).
//
// Totals are exact. Finding out who caused a cost is dearer than counting it, so that is done for a
// sample. A cost is picked with a probability in proportion to its largest share of any measure,
// and weighted by the inverse. Heavy requests are therefore always picked, and so are all requests
// under a light load. Pure. Thread: its loop's.
class Accounting {
 public:
  static constexpr Micros kSlice = 100 * kMillisecond;
  static constexpr double kSamplesPerSlice = 500;  // of a steady load, for each measure
  static constexpr std::int64_t kWholeSeconds = 3;

  struct Cause {
    io::Origin origin;
    std::string_view user;
    std::optional<std::string_view> prefix;
  };

  // Adds to the totals. Unless it returns 0, the caller passes the result to Attribute.
  double Count(Time now, const Cost& cost) {
    if (now >= slice_end_) Advance(now);
    double chance = 0;
    for (std::size_t i = 0; i < kMeasures; ++i) {
      slice_[i] += cost[i];
      chance = std::max(chance, cost[i] * chance_per_cost_[i]);
    }
    if (chance >= 1) return 1;
    return rng_.Chance(chance) ? 1 / chance : 0;
  }
  void Attribute(const Cause& cause, const Cost& cost, double weight);

  Usage Report(Time now);

 private:
  void Advance(Time now);
  void UpdateChances();
  Cost Total() const;     // of the current second
  Usage Current() const;  // the same, with names still in their compact form

  Rng rng_{0};
  std::uint32_t samples_ = 0;
  Time slice_end_ = 0;
  Cost slice_{};
  Cost chance_per_cost_{};
  Cost last_slice_{};
  Cost earlier_slices_{};  // of the current second
  std::int64_t second_ = 0;
  std::array<Sketch, kDimensions> sketches_;
  std::array<Usage, kWholeSeconds> past_;  // by second, modulo the size
};

}  // namespace coppice::load
