#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::proxy {

// Round trips that differ by less than this are equally near. It is more than the zones of one
// region are apart, and less than regions are.
constexpr Micros kNearMargin = 4 * kMillisecond;

// Compares a node's network round trip with that of the nearest node that serves. Either may be
// kNever, for unknown; the node then counts as near.
constexpr bool IsFar(Micros round_trip, Micros nearest) {
  return round_trip != kNever && round_trip - nearest > std::max(kNearMargin, nearest / 4);
}

}  // namespace coppice::proxy
