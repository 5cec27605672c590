#pragma once

#include <cstddef>
#include <vector>

#include "common/mvcc/record.h"

namespace coppice::mvcc {

// ErasureQueue takes the rows that a compaction released in the order of their keys, and returns
// them in the order of their revisions. In that order each flush of erasures overlaps few of the
// engine's files, so every file is rewritten once. No call sorts more than the rows that it is
// given. Thread: one.
class ErasureQueue {
 public:
  void Add(std::vector<RowId> rows);
  // Removes and returns the lowest rows, at most `count`, in ascending order.
  std::vector<RowId> Take(std::size_t count);
  bool empty() const { return runs_.empty(); }

 private:
  struct Run {
    RowId lowest;             // rows.back(), kept here so that comparisons stay in the cache
    std::vector<RowId> rows;  // descending, not empty
    bool operator<(const Run& other) const { return other.lowest < lowest; }
  };
  std::vector<Run> runs_;  // a heap with the lowest row on top
};

}  // namespace coppice::mvcc
