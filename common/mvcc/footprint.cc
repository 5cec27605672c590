#include "common/mvcc/footprint.h"

#include <algorithm>
#include <bit>

#include "common/base/coding.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc/store.h"

namespace coppice::mvcc {
namespace {

// The delete's revision is not known yet. Four bytes hold the first 268 million.
std::uint64_t TombstoneSize(const Record& record) {
  const std::size_t key = record.key().size();
  const std::size_t revision = VarintSize(static_cast<std::uint64_t>(record.mod_revision()));
  return 2 + VarintSize(key) + key + std::max<std::size_t>(revision, 4);
}

// A list with one more version, and its places among the parts that the batch made and retired.
std::uint64_t GrowthOfList(std::uint64_t bytes) {
  return AllocatedSize(bytes + sizeof(Superseded)) + 2 * sizeof(void*);
}

// The tombstone, the event, and the places of both records among the batch's parts.
std::uint64_t DeletionOf(const Record& record, std::uint64_t tombstone_size) {
  return AllocatedSize(sizeof(Record) + tombstone_size) + sizeof(Event) + 2 * sizeof(void*) +
         (OlderRef::CanPack(record) ? 0 : GrowthOfList(sizeof(Older)));
}

// Must equal the estimate of release 0.14, which also holds each row three times.
std::uint64_t OldDeletionOf(std::uint64_t head_size) {
  constexpr std::uint64_t kRecordBytes = 40;
  constexpr std::uint64_t kFixedBytes = 224;
  return AllocatedSize(kRecordBytes + head_size) + AllocatedSize(head_size) + 2 * head_size +
         kFixedBytes;
}

}  // namespace

// Four classes for each doubling, and at least 16 bytes apart.
std::uint64_t AllocatedSize(std::uint64_t bytes) {
  const std::uint64_t step = std::max<std::uint64_t>(16, std::bit_floor(bytes) / 4);
  return (bytes + step - 1) & ~(step - 1);
}

void Footprint::Add(const Node& node) {
  const std::uint64_t bytes = AllocatedSize(node.leaf ? sizeof(Leaf) : sizeof(Inner));
  index += bytes;
  nodes += bytes;
}

void Footprint::Add(const Separator& separator) {
  const std::uint64_t bytes = AllocatedSize(sizeof(Separator) + separator.key().size());
  index += bytes;
  old_deletion += bytes;
}

void Footprint::Add(const Older& older) {
  const std::uint64_t bytes = AllocatedSize(older.footprint());
  index += bytes;
  deletion += GrowthOfList(older.footprint());
  old_deletion += bytes;
}

void Footprint::Add(const Record& record, std::size_t value_min) {
  const std::uint64_t head_size = record.encoded_without_value().size();
  const std::uint64_t whole = AllocatedSize(record.footprint());
  const bool evictable = HeldValues::Counted(record, value_min) > 0;
  const std::uint64_t stays = evictable ? AllocatedSize(record.head_footprint()) : whole;
  index += stays;
  values += whole - stays;
  if (record.tombstone()) return;
  const std::uint64_t tombstone_size = TombstoneSize(record);
  deletion += DeletionOf(record, tombstone_size);
  old_deletion += OldDeletionOf(head_size);
  tombstones += tombstone_size;
}

void Footprint::Update(const Footprint& added, const Footprint& removed) {
  index += added.index - removed.index;  // modulo 2^64, so either may be larger
  values += added.values - removed.values;
  deletion += added.deletion - removed.deletion;
  nodes += added.nodes - removed.nodes;
  old_deletion += added.old_deletion - removed.old_deletion;
  tombstones += added.tombstones - removed.tombstones;
}

}  // namespace coppice::mvcc
