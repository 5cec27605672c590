#include "common/mvcc/footprint.h"

#include <algorithm>
#include <bit>

#include "common/mvcc/index/btree.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {
namespace {

// A row's key, its sequence number and lengths, and its links in RocksDB's skip list.
constexpr std::uint64_t kMemtableRowBytes = 48;

// The tombstone, and its row as a KvEngine::Write, in RocksDB's write batch and in the memtable;
// the event; the key's first superseded version; and the lists that name these parts.
std::uint64_t DeletionOf(std::uint64_t head_size) {
  const std::uint64_t row =
      sizeof(KvEngine::Write) + AllocatedSize(head_size) + 2 * head_size + kMemtableRowBytes;
  return AllocatedSize(sizeof(Record) + head_size) + row + sizeof(Event) +
         AllocatedSize(sizeof(Older) + 2 * sizeof(Superseded)) + 4 * sizeof(void*);
}

Footprint FootprintOf(const Garbage& parts, std::size_t value_min) {
  Footprint sum;
  // The write to the engine has pushed a large batch's records out of the cache.
  for (const Record* record : parts.records) __builtin_prefetch(record);
  for (const Node* node : parts.nodes) {
    sum.index += AllocatedSize(node->leaf ? sizeof(Leaf) : sizeof(Inner));
  }
  for (const Separator* separator : parts.separators) {
    sum.index += AllocatedSize(sizeof(Separator) + separator->key().size());
  }
  for (const Older* older : parts.olders) sum.index += AllocatedSize(older->footprint());
  sum.deletion = sum.index;  // a delete copies the nodes, and the lists of versions that are full
  for (const Record* record : parts.records) {
    const std::uint64_t head_size = record->encoded_without_value().size();
    const std::uint64_t whole = AllocatedSize(record->footprint());
    const bool evictable = HeldValues::Counted(*record, value_min) > 0;
    const std::uint64_t stays = evictable ? AllocatedSize(sizeof(Record) + head_size) : whole;
    sum.index += stays;
    sum.values += whole - stays;
    if (!record->tombstone()) sum.deletion += DeletionOf(head_size);
  }
  return sum;
}

}  // namespace

// Four classes for each doubling, and at least 16 bytes apart.
std::uint64_t AllocatedSize(std::uint64_t bytes) {
  const std::uint64_t step = std::max<std::uint64_t>(16, std::bit_floor(bytes) / 4);
  return (bytes + step - 1) & ~(step - 1);
}

void Footprint::Update(const Garbage& made, const Garbage& retired, std::size_t value_min) {
  const Footprint added = FootprintOf(made, value_min);
  const Footprint removed = FootprintOf(retired, value_min);
  index += added.index - removed.index;  // modulo 2^64, so either may be larger
  values += added.values - removed.values;
  deletion += added.deletion - removed.deletion;
}

}  // namespace coppice::mvcc
