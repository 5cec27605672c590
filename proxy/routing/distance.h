#pragma once

#include <algorithm>

#include "common/base/time.h"

namespace coppice::proxy {

// Round trips that differ by less than this are equally near. It is more than the zones of one
// region are apart, and less than regions are.
constexpr Micros kNearMargin = 4 * kMillisecond;

// The longest network round trip that counts as near, given that of the nearest node that serves.
constexpr Micros NearLimit(Micros nearest) {
  return nearest == kNever ? kNever : nearest + std::max(kNearMargin, nearest / 4);
}

}  // namespace coppice::proxy
