#include "common/mvcc/load/load_budget.h"

#include <algorithm>

#include "common/mvcc/load/tree_builder.h"

namespace coppice::mvcc {
namespace {

Footprint NodesFor(std::uint64_t keys, double leaf_keys, std::uint64_t separator_bytes) {
  const auto leaves = static_cast<std::uint64_t>(static_cast<double>(keys) / leaf_keys);
  Footprint nodes;
  nodes.nodes =
      leaves * (AllocatedSize(sizeof(Leaf)) + AllocatedSize(sizeof(Inner)) / kBuiltChildren);
  nodes.old_deletion = leaves * separator_bytes;
  nodes.index = nodes.nodes + leaves * separator_bytes;
  return nodes;
}

// What a node can do with an index of some size. Each includes those before it.
enum class Headroom : std::uint8_t { kNone, kApply, kAcceptWrites };

Headroom HeadroomOf(const MemoryPlan& plan, const MemoryUse& use) {
  if (!MayGrow(plan, use)) return Headroom::kNone;
  return plan.Fits(use.demand()) ? Headroom::kAcceptWrites : Headroom::kApply;
}

}  // namespace

void KeyTally::Add(const Record& newest, std::size_t value_min) {
  footprint.Add(newest, value_min);
  ++keys;
  key_bytes += newest.key().size();
  if (newest.tombstone()) return;
  ++live.live;
  live.bytes += FramedSize(newest);
  value_bytes += HeldValues::Counted(newest, value_min);
  if (newest.lease() == 0) return;
  ++leased_keys;
  leased_bytes += LeaseIndex::KeyRecordBytes(newest);
}

void KeyTally::Update(const KeyTally& added, const KeyTally& removed) {
  footprint.Update(added.footprint, removed.footprint);
  live.live += added.live.live - removed.live.live;
  live.bytes += added.live.bytes - removed.live.bytes;
  keys += added.keys - removed.keys;
  key_bytes += added.key_bytes - removed.key_bytes;
  value_bytes += added.value_bytes - removed.value_bytes;
  leased_keys += added.leased_keys - removed.leased_keys;
  leased_bytes += added.leased_bytes - removed.leased_bytes;
}

void LoadBudget::Update(const KeyTally& added, const KeyTally& removed) {
  const MutexLock lock(mutex_);
  tally_.Update(added, removed);
}

KeyTally LoadBudget::tally() const {
  const ReaderLock lock(mutex_);
  return tally_;
}

MemoryUse LoadBudget::Predict(const KeyTally& tally, double leaf_keys,
                              std::uint64_t separator_bytes) const {
  Footprint of_keys = generation_.tree.footprint();
  of_keys.Update(tally.footprint, {});
  of_keys.Update(NodesFor(tally.keys, leaf_keys, separator_bytes), {});
  Footprint of_leases = generation_.leases.footprint();
  of_leases.index += tally.leased_bytes;
  of_leases.Update(NodesFor(tally.leased_keys, leaf_keys, separator_bytes), {});
  return generation_.MemoryWith(of_keys, of_leases, tally.live, tally.leased_keys);
}

MemoryUse LoadBudget::Least() const {
  return Predict(tally(), kFanout, 0);
}

MemoryUse LoadBudget::Expected(int leaf_keys_min) const {
  const KeyTally now = tally();
  const std::uint64_t key_size = now.key_bytes / std::max<std::uint64_t>(now.keys, 1);
  // One key less allows for rounding and for the last leaf of each partition.
  return Predict(now, MeanLeafKeys(leaf_keys_min) - 1, AllocatedSize(sizeof(Separator) + key_size));
}

// The leaves may have been full before the restart, and the node must still do what it did then.
int LoadBudget::LeafKeysMin() const {
  const Headroom wanted = std::max(HeadroomOf(options_.memory, Least()), Headroom::kApply);
  int keys = kBuiltLeafKeysMin;
  while (keys < kFanout && HeadroomOf(options_.memory, Expected(keys)) < wanted) ++keys;
  return keys;
}

ValueAmount LoadBudget::ValueLimit() const {
  const std::uint64_t fragmented =
      options_.fragmented_bytes == nullptr ? 0 : options_.fragmented_bytes();
  const std::uint64_t watches = options_.watch_bytes == nullptr ? 0 : options_.watch_bytes->used();
  return {options_.values.bytes,
          RoomForValues(options_.memory, Expected(kBuiltLeafKeysMin), fragmented, watches)};
}

ValueAmount LoadBudget::ValuesBeyond(const ValueAmount& limit) const {
  const KeyTally now = tally();
  return {now.value_bytes - std::min(now.value_bytes, limit.bytes),
          now.footprint.values - std::min(now.footprint.values, limit.allocated)};
}

}  // namespace coppice::mvcc
