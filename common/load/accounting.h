#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/load/sketch.h"
#include "common/load/usage.h"

namespace coppice::load {

// Returns the key up to its `depth`-th slash, not counting a leading one. A key with fewer ends at
// its last slash, and one with none is its own prefix.
inline std::string_view PrefixOf(std::string_view key, int depth) {
  std::string_view rest = key;
  if (!rest.empty() && rest.front() == '/') rest.remove_prefix(1);
  std::size_t size = key.size();
  for (; depth > 0; --depth) {
    const std::size_t slash = rest.find('/');
    if (slash == std::string_view::npos) break;
    rest.remove_prefix(slash + 1);
    size = key.size() - rest.size();
  }
  return {key.data(), size};
}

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
    if (now >= slice_end_) [[unlikely]] {
      Advance(now);
    }
    double chance = 0;
#pragma GCC unroll 8
    for (std::size_t i = 0; i < kMeasures; ++i) {
      total_[i] += cost[i];
      chance = std::max(chance, cost[i] * chance_per_cost_[i]);
    }
    if (chance >= 1) return 1;
    // Equivalent to a draw for each cost, but needs only one for each pick.
    none_picked_ *= 1 - chance;
    if (none_picked_ > draw_) return 0;
    none_picked_ = 1;
    draw_ = rng_.Unit();
    return 1 / chance;
  }
  void Attribute(const Cause& cause, const Cost& cost, double weight);

  Usage Report(Time now);

 private:
  // The samples of one connection and user that are not in the sketches yet. Summing them here
  // first saves three lookups for each.
  struct Caller {
    io::Origin origin;
    std::string user;
    Cost cost{};
  };
  static constexpr int kCallerBits = 8;

  void Flush(Caller& caller);
  void Advance(Time now);
  void UpdateChances();
  Usage Current();  // of the current second, with names still in their compact form

  Rng rng_{0};
  double draw_ = rng_.Unit();
  double none_picked_ = 1;  // the probability that no cost since the draw is picked
  std::uint32_t samples_ = 0;
  Time slice_end_ = 0;
  Cost total_{};           // of the current second
  Cost earlier_slices_{};  // their part of it
  Cost chance_per_cost_{};
  Cost last_slice_{};
  std::int64_t second_ = 0;
  std::array<Caller, 1U << kCallerBits> callers_;  // a direct-mapped cache, by origin
  std::array<Sketch, kDimensions> sketches_;
  std::array<Usage, kWholeSeconds> past_;  // by second, modulo the size
};

}  // namespace coppice::load
