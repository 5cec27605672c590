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

// A delete copies the nodes, and the lists of versions that are full.
void AddCopied(Footprint& sum, std::uint64_t bytes) {
  sum.index += AllocatedSize(bytes);
  sum.deletion += AllocatedSize(bytes);
}

}  // namespace

// Four classes for each doubling, and at least 16 bytes apart.
std::uint64_t AllocatedSize(std::uint64_t bytes) {
  const std::uint64_t step = std::max<std::uint64_t>(16, std::bit_floor(bytes) / 4);
  return (bytes + step - 1) & ~(step - 1);
}

void Footprint::Add(const Node& node) {
  AddCopied(*this, node.leaf ? sizeof(Leaf) : sizeof(Inner));
}

void Footprint::Add(const Separator& separator) {
  AddCopied(*this, sizeof(Separator) + separator.key().size());
}

void Footprint::Add(const Older& older) {
  AddCopied(*this, older.footprint());
}

void Footprint::Add(const Record& record, std::size_t value_min) {
  const std::uint64_t head_size = record.encoded_without_value().size();
  const std::uint64_t whole = AllocatedSize(record.footprint());
  const bool evictable = HeldValues::Counted(record, value_min) > 0;
  const std::uint64_t stays = evictable ? AllocatedSize(record.head_footprint()) : whole;
  index += stays;
  values += whole - stays;
  if (!record.tombstone()) deletion += DeletionOf(head_size);
}

void Footprint::Update(const Footprint& added, const Footprint& removed) {
  index += added.index - removed.index;  // modulo 2^64, so either may be larger
  values += added.values - removed.values;
  deletion += added.deletion - removed.deletion;
}

}  // namespace coppice::mvcc
