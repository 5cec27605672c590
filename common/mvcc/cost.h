#pragma once

#include <cstdint>

#include "common/mvcc/index/btree.h"
#include "common/mvcc/store.h"

// What commands take to apply, worked out from the index without doing them. All figures are upper
// bounds, and a few times too high at most. Thread: any that holds the root.
namespace coppice::mvcc {

// Keys that the index has in the range, deleted ones included; `max` or more if there are so many.
std::uint64_t KeysWithin(const Inner& root, const KeyRange& range, std::uint64_t max);
// Framed bytes of what the range returns.
std::uint64_t BytesReturned(const Inner& root, const RangeOp& op);

// For the leader, before it proposes.
CommandCost CostOf(const Inner& root, const Command& command, bool all_values);
// For whoever applies it: the keys that it walks over, or any number above `max`. Ranges and the
// size of the result count only if it is wanted. Single puts and deletes are free: there is nothing
// to work out.
std::uint64_t KeysOf(const Inner& root, const Command& command, bool wanted, std::uint64_t max);

}  // namespace coppice::mvcc
