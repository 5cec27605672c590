#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "common/base/time.h"

namespace coppice::node {

// FetchDepth decides how many parts of a snapshot are requested at a time. A part takes two round
// trips, one for the request and one for its credit. The depth grows until that allows the wanted
// rate, and shrinks when parts take twice as long, because they then only queue. Pure.
class FetchDepth {
 public:
  static constexpr std::size_t kPartsMax = 16;

  std::size_t parts() const { return parts_; }

  // A part was complete `latency` after it was requested.
  void OnPart(Micros latency, Micros round_trip, std::uint64_t bytes_per_s) {
    const double needed =
        2.0 * static_cast<double>(round_trip) / kSecond * static_cast<double>(bytes_per_s) / kPart;
    const auto most = static_cast<std::size_t>(std::clamp<double>(needed, 1, kPartsMax));
    parts_ = std::clamp<std::size_t>(latency <= 4 * round_trip ? parts_ + 2 : parts_ - 1, 1, most);
  }

 private:
  static constexpr double kPart = 1U << 20;  // bytes, as in Tuning::state_part_bytes

  std::size_t parts_ = 1;
};

}  // namespace coppice::node
