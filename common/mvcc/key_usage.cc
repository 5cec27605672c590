#include "common/mvcc/key_usage.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/mvcc/index/btree.h"

namespace coppice::mvcc {
namespace {

void AddKeyUsage(const KeyUsage& usage, KeyUsage& sum) {
  sum.keys += usage.keys;
  sum.bytes += usage.bytes;
  sum.history_versions += usage.history_versions;
  sum.history_bytes += usage.history_bytes;
}

// LargestGroups keeps the op's largest groups in a heap, and sums the others.
class LargestGroups {
 public:
  explicit LargestGroups(const KeyUsageOp& op) : limit_(op.limit), before_{op.by_history} {}

  void Add(const KeyGroup& group) {
    std::vector<KeyGroup>& heap = result_.groups;
    AddKeyUsage(group.usage, result_.total);
    if (heap.size() == limit_) {
      if (heap.empty() || !before_(group, heap.front())) return AddToRest(group);
      std::pop_heap(heap.begin(), heap.end(), before_);
      AddToRest(heap.back());
      heap.pop_back();
    }
    heap.push_back(group);
    std::push_heap(heap.begin(), heap.end(), before_);
  }

  KeyUsageResult Take() {
    std::sort_heap(result_.groups.begin(), result_.groups.end(), before_);
    return std::move(result_);
  }

 private:
  struct Before {
    bool by_history;

    std::pair<std::int64_t, std::int64_t> Size(const KeyUsage& usage) const {
      if (by_history) return {usage.history_bytes, usage.bytes};
      return {usage.bytes, usage.history_bytes};
    }
    bool operator()(const KeyGroup& a, const KeyGroup& b) const {
      const auto size_a = Size(a.usage);
      const auto size_b = Size(b.usage);
      return size_a != size_b ? size_a > size_b : a.prefix < b.prefix;
    }
  };

  void AddToRest(const KeyGroup& group) {
    AddKeyUsage(group.usage, result_.rest);
    ++result_.rest_groups;
  }

  const std::size_t limit_;
  const Before before_;
  KeyUsageResult result_;
};

// KeyUsageWalk visits the index in key order.
class KeyUsageWalk {
 public:
  KeyUsageWalk(const ReadView& view, const KeyUsageOp& op, Effort& effort)
      : root_(*static_cast<const Inner*>(view.root)),
        compacted_(view.compact_revision),
        op_(op),
        effort_(effort),
        store_(Total(root_)),
        largest_(op) {}

  KeyUsageResult Run() {
    Visit(root_, "", std::nullopt);
    while (!open_.empty()) CloseGroup();
    return largest_.Take();
  }

 private:
  using UpperBound = std::optional<std::string_view>;

  struct GroupName {
    std::string_view prefix;
    bool full_depth = false;  // so every key that begins with `prefix` is in the group
  };
  struct OpenGroup {
    std::string_view prefix;
    KeyUsage usage{};
    std::int64_t unsized = 0;        // superseded puts of deleted keys
    std::int64_t unsized_floor = 0;  // their size without values
  };

  GroupName NameOf(std::string_view key) const {
    std::size_t end = op_.prefix.size() + 1;
    std::uint32_t found = 0;
    for (; found < op_.depth; ++found) {
      const std::size_t at = key.find(op_.separator, end);
      if (at == std::string_view::npos) break;
      end = at + 1;
    }
    return {found == 0 ? key : key.substr(0, end), found == op_.depth};
  }

  // Returns the group of all keys between the bounds; empty if there may be several.
  std::string_view CommonGroup(std::string_view lower, UpperBound upper) const {
    if (!upper || !lower.starts_with(op_.prefix)) return {};
    const GroupName name = NameOf(lower);
    return name.full_depth && upper->starts_with(name.prefix) ? name.prefix : std::string_view();
  }

  // The keys directly under "a/" lie between those of "a/b/" and "a/c/", so a group stays open
  // until the walk leaves its prefix.
  OpenGroup& Enter(std::string_view prefix) {
    while (!open_.empty() && !prefix.starts_with(open_.back().prefix)) CloseGroup();
    if (open_.empty() || open_.back().prefix.size() != prefix.size()) open_.push_back({prefix});
    return open_.back();
  }

  void CloseGroup() {
    OpenGroup& group = open_.back();
    KeyUsage& usage = group.usage;
    if (group.unsized > 0) {
      usage.history_bytes += std::max(group.unsized * MeanSize(usage), group.unsized_floor);
    }
    if (usage.keys > 0 || usage.history_versions > 0) largest_.Add({group.prefix, usage});
    open_.pop_back();
  }

  std::int64_t MeanSize(const KeyUsage& group) const {
    if (group.keys > 0) return group.bytes / group.keys;
    return store_.live > 0 ? static_cast<std::int64_t>(store_.bytes) / store_.live : 0;
  }

  void Visit(const Inner& node, std::string_view lower, UpperBound upper) {
    for (int i = 0; i < node.count && effort_.Spend(1); ++i) {
      const std::string_view from = i == 0 ? lower : node.Key(i);
      const UpperBound to = i + 1 < node.count ? UpperBound(node.Key(i + 1)) : upper;
      if (to && *to <= op_.prefix) continue;
      if (from > op_.prefix && !from.starts_with(op_.prefix)) return;
      const bool has_history = node.newest[i] > compacted_;
      const std::string_view common = CommonGroup(from, to);
      if (!common.empty() && !has_history) {
        KeyUsage& usage = Enter(common).usage;
        usage.keys += node.live[i];
        usage.bytes += static_cast<std::int64_t>(node.bytes[i]);
      } else if (node.children[i]->leaf) {
        Visit(*static_cast<const Leaf*>(node.children[i]), common);
      } else {
        Visit(*static_cast<const Inner*>(node.children[i]), from, to);
      }
    }
  }

  static bool MayHaveHistory(const Leaf& leaf, int i) {
    return leaf.bytes[i] == 0 || leaf.slots[i].older != nullptr;
  }

  void Visit(const Leaf& leaf, std::string_view common) {
    for (int i = 0; i < leaf.count; ++i) {
      const char* const record = reinterpret_cast<const char*>(leaf.slots[i].record);
      if (common.empty() || MayHaveHistory(leaf, i)) __builtin_prefetch(record);
      if (common.empty()) __builtin_prefetch(record + 64);
      if (leaf.slots[i].older != nullptr) __builtin_prefetch(leaf.slots[i].older);
    }
    OpenGroup* group = common.empty() ? nullptr : &Enter(common);
    for (int i = 0; i < leaf.count; ++i) {
      if (common.empty()) {
        const std::string_view key = leaf.Key(i);
        if (!key.starts_with(op_.prefix)) continue;
        group = &Enter(NameOf(key).prefix);
      }
      group->usage.keys += leaf.bytes[i] != 0 ? 1 : 0;
      group->usage.bytes += leaf.bytes[i];
      if (MayHaveHistory(leaf, i)) AddHistory(leaf.slots[i], leaf.bytes[i], *group);
    }
    effort_.Spend(leaf.count);
  }

  // Ignores what is compacted but still in the index, so that all replicas give the same answer.
  void AddHistory(const Slot& slot, std::int64_t live_bytes, OpenGroup& group) {
    const Record& newest = *slot.record;
    if (newest.mod_revision() <= compacted_) return;
    std::int64_t puts = 0;
    std::int64_t deletions = newest.tombstone() ? 1 : 0;
    if (slot.older != nullptr) {
      const auto older = slot.older->items();
      for (auto it = older.rbegin(); it != older.rend(); ++it) {
        if (it->id() >= newest.id()) continue;  // appended after this view
        const bool last = it->id().main <= compacted_;
        puts += it->tombstone() ? 0 : 1;
        deletions += it->tombstone() && !last ? 1 : 0;
        if (last) break;
      }
      effort_.Spend((puts + deletions) / 32);
    }
    const auto key_bytes = static_cast<std::int64_t>(newest.key().size());
    group.usage.history_versions += puts + deletions;
    group.usage.history_bytes += puts * live_bytes + deletions * key_bytes;
    if (!newest.tombstone()) return;
    group.unsized += puts;
    group.unsized_floor += puts * key_bytes;
  }

  const Inner& root_;
  const Revision compacted_;
  const KeyUsageOp& op_;
  Effort& effort_;
  const Rank store_;
  std::vector<OpenGroup> open_;  // each one's prefix begins with that of the one before
  LargestGroups largest_;
};

}  // namespace

KeyUsageResult MeasureKeyUsage(const ReadView& view, const KeyUsageOp& op, Effort& effort) {
  return KeyUsageWalk(view, op, effort).Run();
}

}  // namespace coppice::mvcc
