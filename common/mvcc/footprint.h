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
  std::uint64_t deletion = 0;  // what one command that deletes all keys would allocate

  void Add(const Node& node);
  void Add(const Separator& separator);
  void Add(const Older& older);
  void Add(const Record& record, std::size_t value_min);  // `value_min` is the tree's
  void Update(const Footprint& added, const Footprint& removed);
};

// The size class that jemalloc uses for an allocation.
std::uint64_t AllocatedSize(std::uint64_t bytes);

}  // namespace coppice::mvcc
