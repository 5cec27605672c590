#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <vector>

#include "common/mvcc/index/btree_node.h"
#include "common/mvcc/load/load_threads.h"

namespace coppice::mvcc {

// A deque grows without copying, and frees its memory as it is consumed.
using SlotList = std::deque<Slot>;

struct SortedSlot {
  std::uint64_t head = 0;  // eight bytes of the key, so that most comparisons touch no record
  Slot slot;
};

// SlotSort is a sample sort of slots with distinct keys. It divides them into key ranges whose
// records fit in the CPU cache, and which can be sorted independently. It frees no record.
class SlotSort {
 public:
  SlotSort(std::vector<SlotList> lists, const LoadThreads& threads);

  std::size_t partitions() const { return partitions_.size(); }  // in key order; at least one
  // Removes a partition's slots and sorts them. Thread: any, once for each partition.
  std::vector<SortedSlot> Take(std::size_t partition);

 private:
  using Partition = std::vector<std::vector<Slot>>;  // the share of each list
  std::vector<Partition> partitions_;
};

}  // namespace coppice::mvcc
