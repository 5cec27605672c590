#include "common/mvcc/key_usage.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "common/mvcc/index/btree.h"

namespace coppice::mvcc {
namespace {

void AddKeyUsage(const KeyUsage& usage, KeyUsage& sum, std::int64_t times = 1) {
  sum.keys += times * usage.keys;
  sum.bytes += times * usage.bytes;
  sum.history_versions += times * usage.history_versions;
  sum.history_bytes += times * usage.history_bytes;
}

// LargestGroups keeps the op's largest groups in a heap, and sums the others.
class LargestGroups {
 public:
  explicit LargestGroups(const KeyUsageOp& op) : limit_(op.limit), before_{op.by_history} {}

  void Add(std::string_view prefix, const KeyUsage& usage) {
    Count(usage);
    Offer({prefix, usage});
  }

  // The same for a group that follows all others in key order, and so loses every tie.
  void AddLast(std::string_view prefix, const KeyUsage& usage) {
    Count(usage);
    if (before_.Size(usage) > smallest_) Offer({prefix, usage});
  }

  KeyUsageResult Take() {
    std::sort_heap(result_.groups.begin(), result_.groups.end(), before_);
    result_.rest = result_.total;
    for (const KeyGroup& group : result_.groups) AddKeyUsage(group.usage, result_.rest, -1);
    result_.rest_groups = count_ - std::ssize(result_.groups);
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

  void Count(const KeyUsage& usage) {
    AddKeyUsage(usage, result_.total);
    ++count_;
  }

  [[gnu::noinline]] void Offer(const KeyGroup& group) {
    std::vector<KeyGroup>& heap = result_.groups;
    if (heap.size() == limit_) {
      if (heap.empty() || !before_(group, heap.front())) return;
      std::pop_heap(heap.begin(), heap.end(), before_);
      heap.pop_back();
    }
    heap.push_back(group);
    std::push_heap(heap.begin(), heap.end(), before_);
    if (heap.size() == limit_) smallest_ = before_.Size(heap.front().usage);
  }

  const std::size_t limit_;
  const Before before_;
  KeyUsageResult result_;
  std::int64_t count_ = 0;
  std::pair<std::int64_t, std::int64_t> smallest_{-1, -1};  // in the heap, once it is full
};

// KeyUsageWalk visits the index in key order. Leaves, records and superseded versions lie anywhere
// in memory, so the walk is a pipeline: while it counts one leaf, it prefetches the records of the
// next one, and the leaf after that.
class KeyUsageWalk {
 public:
  KeyUsageWalk(const ReadView& view, const KeyUsageOp& op, Effort& effort)
      : root_(*static_cast<const Inner*>(view.root)),
        compacted_(view.compact_revision),
        op_(op),
        effort_(effort),
        largest_(op) {}

  KeyUsageResult Run() {
    Visit(root_, "", std::nullopt, {});
    Push({});
    Push({});
    while (!open_.empty()) CloseGroup();
    return largest_.Take();
  }

 private:
  using UpperBound = std::optional<std::string_view>;

  // The separators that count in the beginning of a key.
  struct Separators {
    std::size_t searched = 0;  // where the search for more goes on
    std::size_t end = 0;       // after the last one
    std::uint32_t count = 0;
  };
  // A leaf to count, or a subtree's sums, or neither.
  struct Part {
    std::string_view group{};  // of all its keys; empty if there may be several
    const Leaf* leaf = nullptr;
    std::int64_t keys = 0;
    std::int64_t bytes = 0;
  };
  struct OpenGroup {
    std::string_view prefix;
    KeyUsage usage{};
  };

  // `found` are those of a prefix of `key`.
  Separators FindSeparators(std::string_view key, Separators found) const {
    while (found.count < op_.depth && found.searched < key.size()) {
      const std::size_t at = key.find(op_.separator, found.searched);
      if (at == std::string_view::npos) return {key.size(), found.end, found.count};
      found = {at + 1, at + 1, found.count + 1};
    }
    return found;
  }
  Separators FindSeparators(std::string_view key) const {
    return FindSeparators(key, {.searched = op_.prefix.size() + 1});
  }

  // Returns the group of all keys between the bounds; empty if there may be several.
  std::string_view CommonGroup(std::string_view lower, UpperBound upper) const {
    if (!upper || !lower.starts_with(op_.prefix)) return {};
    const Separators found = FindSeparators(lower);
    const std::string_view group = lower.substr(0, found.end);
    return found.count == op_.depth && upper->starts_with(group) ? group : std::string_view();
  }

  // The keys directly under "a/" lie between those of "a/b/" and "a/c/", so a group stays open
  // until the walk leaves its prefix.
  OpenGroup& Enter(std::string_view prefix) {
    while (!open_.empty() && !prefix.starts_with(open_.back().prefix)) CloseGroup();
    if (open_.empty() || open_.back().prefix.size() != prefix.size()) open_.push_back({prefix});
    return open_.back();
  }

  [[gnu::noinline]] void CloseGroup() {
    if (HasAny(open_.back())) largest_.Add(open_.back().prefix, open_.back().usage);
    open_.pop_back();
  }

  static bool HasAny(const OpenGroup& group) {
    return group.usage.keys > 0 || group.usage.history_versions > 0;
  }

  // `group`: as in a Part.
  void Visit(const Inner& node, std::string_view lower, UpperBound upper, std::string_view group) {
    if (group.empty()) {
      for (int i = 1; i < node.count; ++i) __builtin_prefetch(node.separators[i]);
    }
    for (int i = 0; i < node.count && effort_.Spend(1); ++i) {
      std::string_view from;
      UpperBound to;
      std::string_view common = group;
      if (group.empty()) {
        from = i == 0 ? lower : node.Key(i);
        to = i + 1 < node.count ? UpperBound(node.Key(i + 1)) : upper;
        if (to && *to <= op_.prefix) continue;
        if (from > op_.prefix && !from.starts_with(op_.prefix)) return;
        common = CommonGroup(from, to);
      }
      if (!common.empty() && node.newest[i] <= compacted_) {
        Push({common, nullptr, node.live[i], static_cast<std::int64_t>(node.bytes[i])});
      } else if (node.children[i]->leaf) {
        if (i + 1 < node.count) __builtin_prefetch(node.children[i + 1]);
        Push({common, static_cast<const Leaf*>(node.children[i])});
      } else {
        Visit(*static_cast<const Inner*>(node.children[i]), from, to, common);
      }
    }
  }

  // Advances the pipeline: counts the part that was pushed two calls ago.
  void Push(const Part& part) {
    if (part.leaf != nullptr) PrefetchLeaf(*part.leaf);
    const Part due = std::exchange(due_, std::exchange(next_, part));
    int counted = 0;
    if (due.leaf != nullptr) {
      counted = due.leaf->count;
      due.group.empty() ? CountByKey(*due.leaf) : CountInGroup(*due.leaf, Enter(due.group));
      effort_.Spend(counted);
    } else if (!due.group.empty()) {
      AddKeyUsage({due.keys, due.bytes}, Enter(due.group).usage);
    }
    for (int i = counted; due_.leaf != nullptr && i < due_.leaf->count; ++i) PrefetchSlot(due_, i);
  }

  // Always inlined, because g++ may drop a call to a function that only prefetches.
  [[gnu::always_inline]] static void PrefetchLeaf(const Leaf& leaf) {
    for (int i = 0; i < leaf.count; i += 4) __builtin_prefetch(&leaf.slots[i]);
    for (int i = 0; i < leaf.count; i += 16) __builtin_prefetch(&leaf.bytes[i]);
  }

  [[gnu::always_inline]] static void PrefetchSlot(const Part& part, int i) {
    if (part.leaf == nullptr || i >= part.leaf->count) return;
    const Slot& slot = part.leaf->slots[i];
    const char* const record = reinterpret_cast<const char*>(slot.record);
    if (part.group.empty()) {
      __builtin_prefetch(record);
      __builtin_prefetch(record + 64);
    } else if (MayHaveHistory(*part.leaf, i)) {
      __builtin_prefetch(record);
      __builtin_prefetch(record + sizeof(Record) - 1);
    }
    const char* const older = reinterpret_cast<const char*>(slot.older.list());
    if (older == nullptr) return;
    __builtin_prefetch(older);
    __builtin_prefetch(older + sizeof(Older) + sizeof(Superseded) - 1);
  }

  // A prefetch waits for its TLB miss, and only those of neighbouring instructions overlap.
  [[gnu::always_inline]] static void PrefetchBatch(const Part& part, int first) {
    constexpr int kSlots = 8;
    if (first % kSlots != 0) return;
    for (int i = first; i < first + kSlots; ++i) PrefetchSlot(part, i);
  }

  static bool MayHaveHistory(const Leaf& leaf, int i) {
    return leaf.bytes[i] == 0 || leaf.slots[i].older != nullptr;
  }

  // The loops over keys are flattened, so that a key's sums stay in registers. Prefetching between
  // the keys, and not in one burst, lets the counting overlap the wait for memory.
  [[gnu::flatten]] void CountInGroup(const Leaf& leaf, OpenGroup& group) {
    const Part ahead = due_;
    for (int i = 0; i < leaf.count; ++i) {
      PrefetchBatch(ahead, i);
      CountSlot(leaf, i, group);
    }
  }

  // What all keys of the leaf begin with is compared and searched only once.
  [[gnu::flatten]] void CountByKey(const Leaf& leaf) {
    const Part ahead = due_;
    const bool all_match = leaf.prefix().starts_with(op_.prefix);
    const Separators shared = FindSeparators(leaf.prefix());
    OpenGroup* shared_group = nullptr;  // of the key before, if its group ends in the shared bytes
    for (int i = 0; i < leaf.count; ++i) {
      PrefetchBatch(ahead, i);
      const std::string_view key = leaf.Key(i);
      if (!all_match && !key.starts_with(op_.prefix)) continue;
      const Separators found = FindSeparators(key, shared);
      if (found.count == 0) {
        OpenGroup alone{key};
        CountSlot(leaf, i, alone);
        if (HasAny(alone)) largest_.AddLast(key, alone.usage);
        continue;
      }
      const bool is_shared = found.count == shared.count;
      OpenGroup& group =
          is_shared && shared_group != nullptr ? *shared_group : Enter(key.substr(0, found.end));
      shared_group = is_shared ? &group : nullptr;
      CountSlot(leaf, i, group);
    }
  }

  void CountSlot(const Leaf& leaf, int i, OpenGroup& group) {
    group.usage.keys += leaf.bytes[i] != 0 ? 1 : 0;
    group.usage.bytes += leaf.bytes[i];
    if (MayHaveHistory(leaf, i)) AddHistory(leaf.slots[i], group);
  }

  // Ignores what is compacted but still in the index, so that all replicas give the same answer.
  void AddHistory(const Slot& slot, OpenGroup& group) {
    const Record& newest = *slot.record;
    if (newest.mod_revision() <= compacted_) return;
    std::int64_t versions = newest.tombstone() ? 1 : 0;
    std::size_t bytes = newest.tombstone() ? newest.encoded_size() : 0;
    if (slot.older != nullptr) {
      Superseded scratch{};
      const auto older = slot.older.items(scratch);
      for (auto it = older.rbegin(); it != older.rend(); ++it) {
        if (it->id() >= newest.id()) continue;  // appended after this view
        const bool last = it->id().main <= compacted_;
        if (last && it->tombstone()) break;
        ++versions;
        bytes += it->encoded_size();
        if (last) break;
      }
      effort_.Spend(versions / 32);
    }
    group.usage.history_versions += versions;
    group.usage.history_bytes += static_cast<std::int64_t>(bytes);
  }

  const Inner& root_;
  const Revision compacted_;
  const KeyUsageOp& op_;
  Effort& effort_;
  std::vector<OpenGroup> open_;  // each one's prefix begins with that of the one before
  LargestGroups largest_;
  Part due_;   // its records are prefetched
  Part next_;  // its leaf is prefetched
};

}  // namespace

KeyUsageResult MeasureKeyUsage(const ReadView& view, const KeyUsageOp& op, Effort& effort) {
  return KeyUsageWalk(view, op, effort).Run();
}

}  // namespace coppice::mvcc
