#pragma once

#include <cstddef>
#include <vector>

#include "common/mvcc/index/btree.h"
#include "common/mvcc/load/slot_sort.h"

namespace coppice::mvcc {

constexpr int kBuiltLeafKeysMin = kFanout / 2;
constexpr int kBuiltChildren = kFanout * 3 / 4;  // of an inner node

struct BuildOptions {
  int leaf_keys_min = kBuiltLeafKeysMin;  // more saves memory until keys are inserted
  std::size_t value_min = 1;              // the tree's
  LoadThreads threads{};
};

// Builds a tree bottom-up from slots with distinct keys, in any order, and takes their records and
// lists. Leaves are about as full as Tree::Put leaves them, so that the index is as large as before
// a restart and goes on growing at the same rate.
BuiltTree BuildTree(std::vector<SlotList> lists, const BuildOptions& options);

// The mean size of its leaves if the keys were created in random order.
double MeanLeafKeys(int leaf_keys_min);

}  // namespace coppice::mvcc
