#pragma once

#include <algorithm>
#include <cstdint>

namespace coppice::loadgen {

// ValueSizes summarizes the sizes of the values that were read or written, in bytes.
struct ValueSizes {
  std::uint64_t count = 0;
  std::uint64_t total = 0;
  std::uint64_t min = UINT64_MAX;  // valid if count > 0
  std::uint64_t max = 0;

  void Add(std::uint64_t size) { Merge({1, size, size, size}); }
  void Merge(const ValueSizes& other) {
    count += other.count;
    total += other.total;
    min = std::min(min, other.min);
    max = std::max(max, other.max);
  }
  std::uint64_t mean() const { return count == 0 ? 0 : (total + count / 2) / count; }
};

}  // namespace coppice::loadgen
