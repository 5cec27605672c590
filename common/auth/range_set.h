#pragma once

#include <string_view>
#include <vector>

#include "common/mvcc_types/key_range.h"

namespace coppice::auth {

// RangeSet is a union of key ranges. Ranges that overlap or touch are joined. Immutable.
class RangeSet {
 public:
  RangeSet() = default;
  explicit RangeSet(std::vector<mvcc::KeyRange> ranges);

  // Returns the joined range that contains `key`, or null. O(log n).
  const mvcc::KeyRange* Find(std::string_view key) const;

 private:
  std::vector<mvcc::KeyRange> ranges_;  // ascending, with a gap between each two
};

}  // namespace coppice::auth
