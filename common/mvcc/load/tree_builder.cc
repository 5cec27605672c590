#include "common/mvcc/load/tree_builder.h"

#include <algorithm>
#include <cmath>
#include <span>
#include <utility>

#include "common/base/flatten.h"
#include "common/base/prefetch.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kNoBatch = 0;  // so every batch copies a built node before editing it
constexpr std::size_t kAppendedLeafKeys = kFanout - 4;  // as Tree::SplitLeaf leaves them

// Consecutive nodes of one level, and the sums of all that is below them.
struct BuiltLevel {
  std::vector<Child> nodes;
  Footprint footprint;
  HeldValues held;

  void Add(Node* node, const Separator* separator) {
    Child child{separator, node, 0, 0, OldestIn(*node), NewestIn(*node)};
    Sum(*node, child.live, child.bytes);
    nodes.push_back(child);
    footprint.Add(*node);
  }
};

// Whether nearly all of these keys were created in key order. New keys rarely go between such keys.
bool WereAppended(std::span<const SortedSlot> slots) {
  const auto created = [](const SortedSlot& entry) {
    return RowId{entry.slot.record->create_revision(), entry.slot.record->id().sub};
  };
  std::size_t descents = 0;
  for (std::size_t i = 1; i < slots.size(); ++i) {
    if (created(slots[i]) < created(slots[i - 1]) && ++descents > slots.size() / 8) return false;
  }
  return true;
}

// Under random inserts, the share of leaves with k keys settles in proportion to 1 / k^2, between
// half full and full. Leaves of equal size would all split at about the same time instead.
std::size_t SteadyLeafKeys(std::size_t leaf) {
  constexpr double kGoldenRatio = 0.6180339887498949;  // its multiples cover [0, 1) evenly
  const double uniform = std::fmod(static_cast<double>(leaf) * kGoldenRatio, 1.0);
  return static_cast<std::size_t>(std::lround(kFanout / (1 + uniform)));
}

COPPICE_FLATTEN BuiltLevel BuildLeaves(std::span<const SortedSlot> slots,
                                       const BuildOptions& options) {
  BuiltLevel level;
  while (!slots.empty()) {
    const bool appended = WereAppended(slots.first(std::min(slots.size(), kAppendedLeafKeys)));
    std::size_t count = appended ? kAppendedLeafKeys : SteadyLeafKeys(level.nodes.size());
    count = std::max(count, static_cast<std::size_t>(options.leaf_keys_min));
    if (slots.size() <= kFanout) count = slots.size();
    for (const SortedSlot& entry : slots.first(count)) {
      PrefetchLines(entry.slot.record, 2 * kCacheLineBytes);
      __builtin_prefetch(entry.slot.older.list());
    }
    auto* const leaf = new Leaf(kNoBatch);
    for (const auto& [head, slot] : slots.first(count)) {
      SetSlot(*leaf, leaf->count++, slot);
      level.footprint.Add(*slot.record, options.value_min);
      level.held.Add(*slot.record, options.value_min);
      if (const Older* const list = slot.older.list()) level.footprint.Add(*list);
    }
    Reindex(*leaf);
    level.Add(leaf, nullptr);
    slots = slots.subspan(count);
  }
  return level;
}

// Concatenates the partitions' leaves, and puts a separator between each two.
BuiltLevel JoinLeaves(const std::vector<BuiltLevel>& partitions) {
  BuiltLevel level;
  for (const BuiltLevel& partition : partitions) {
    level.nodes.insert(level.nodes.end(), partition.nodes.begin(), partition.nodes.end());
    level.footprint.Update(partition.footprint, {});
    level.held.bytes += partition.held.bytes;
    level.held.heads += partition.held.heads;
  }
  if (level.nodes.empty()) level.Add(new Leaf(kNoBatch), nullptr);
  for (std::size_t i = 1; i < level.nodes.size(); ++i) {
    level.nodes[i].separator = NewSeparator(static_cast<const Leaf&>(*level.nodes[i - 1].node),
                                            static_cast<const Leaf&>(*level.nodes[i].node));
    level.footprint.Add(*level.nodes[i].separator);
  }
  return level;
}

void ReplaceByParents(BuiltLevel& level) {
  std::vector<Child> children = std::exchange(level.nodes, {});
  const std::size_t parents =
      children.size() <= kFanout ? 1 : (children.size() + kBuiltChildren - 1) / kBuiltChildren;
  std::size_t next = 0;
  for (std::size_t parent = 1; parent <= parents; ++parent) {
    auto* const inner = new Inner(kNoBatch);
    const Separator* const first = std::exchange(children[next].separator, nullptr);
    for (; next < children.size() * parent / parents; ++next) {
      InsertChild(*inner, inner->count, children[next]);
    }
    level.Add(inner, first);
  }
}

}  // namespace

BuiltTree BuildTree(std::vector<SlotList> lists, const BuildOptions& options) {
  SlotSort sort(std::move(lists), options.threads);
  std::vector<BuiltLevel> partitions(sort.partitions());
  options.threads.ForEach(partitions.size(), [&](std::size_t i) {
    partitions[i] = BuildLeaves(sort.Take(i), options);
  });
  BuiltLevel level = JoinLeaves(partitions);
  do {
    ReplaceByParents(level);
  } while (level.nodes.size() > 1);
  return {static_cast<Inner*>(level.nodes.front().node), level.footprint, level.held};
}

// The mean of max(SteadyLeafKeys, leaf_keys_min).
double MeanLeafKeys(int leaf_keys_min) {
  const double least = leaf_keys_min;
  return kFanout * std::log(kFanout / least) + 2 * least - kFanout;
}

}  // namespace coppice::mvcc
