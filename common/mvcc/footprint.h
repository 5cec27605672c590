#pragma once

#include <cstddef>
#include <cstdint>

namespace coppice::mvcc {

class Older;
class Record;
class Separator;
struct Node;

// Footprint counts the heap memory of a tree's parts, in bytes, with the allocator's rounding.
struct Footprint {
  std::uint64_t index = 0;   // nodes, keys, superseded versions, and values that are never evicted
  std::uint64_t values = 0;  // values that can be evicted
  std::uint64_t nodes = 0;   // the part of `index` that a change of all keys copies
  // Of one command that deletes all keys:
  std::uint64_t deletion = 0;      // what it allocates besides those copies
  std::uint64_t old_deletion = 0;  // the same in releases before 0.15
  std::uint64_t tombstones = 0;    // the encoded size of its records

  void Add(const Node& node);
  void Add(const Separator& separator);
  void Add(const Older& older);
  void Add(const Record& record, std::size_t value_min);  // `value_min` is the tree's
  void Update(const Footprint& added, const Footprint& removed);
};

// The size class that jemalloc uses for an allocation.
std::uint64_t AllocatedSize(std::uint64_t bytes);

}  // namespace coppice::mvcc
