#include <algorithm>
#include <array>
#include <string>

#include "common/base/prefetch.h"
#include "common/mvcc/index/btree.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kWarmGroup = 16;  // about what a core can have on its way from memory
constexpr std::size_t kWarmRecordBytes = 384;

}  // namespace

const Slot* Find(const Inner& root, std::string_view key) {
  const Inner* node = &root;
  for (;;) {
    const Node* child = node->children[ChildOf(*node, key)];
    if (child->leaf) {
      const auto* leaf = static_cast<const Leaf*>(child);
      bool equal = false;
      const int pos = LowerBound(*leaf, key, equal);
      return equal ? &leaf->slots[pos] : nullptr;
    }
    node = static_cast<const Inner*>(child);
  }
}

namespace {

// Walks one group level by level; all its leaves are at the same depth.
template <bool kForPut>
void WarmGroup(const Inner& root, std::span<const std::string_view> keys) {
  std::array<const Node*, kWarmGroup> nodes;
  nodes.fill(&root);
  while (!nodes[0]->leaf) {
    for (std::size_t i = 0; i < keys.size(); ++i) {
      const auto* inner = static_cast<const Inner*>(nodes[i]);
      nodes[i] = inner->children[ChildOf(*inner, keys[i])];
      PrefetchLines(nodes[i], sizeof(Node));
    }
  }
  std::array<const Slot*, kWarmGroup> slots{};
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const auto* leaf = static_cast<const Leaf*>(nodes[i]);
    const int pos = HeadLowerBound(*leaf, keys[i]);
    if (pos == leaf->count) continue;
    slots[i] = &leaf->slots[pos];
    __builtin_prefetch(slots[i]);
    if (kForPut) {  // which copies the leaf
      PrefetchLines(leaf->slots.data(), leaf->count * sizeof(Slot));
      PrefetchLines(leaf->bytes.data(), leaf->count * sizeof(leaf->bytes[0]));
    }
  }
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (slots[i] == nullptr) continue;
    PrefetchLines(slots[i]->record, kForPut ? 2 * kCacheLineBytes : kWarmRecordBytes);
    const Older* const older = slots[i]->older.list();
    if (kForPut && older != nullptr) PrefetchLines(older, 4 * kCacheLineBytes);
  }
}

template <bool kForPut>
void WarmGroups(const Inner& root, std::span<const std::string_view> keys) {
  for (; keys.size() > 1; keys = keys.subspan(std::min(keys.size(), kWarmGroup))) {
    WarmGroup<kForPut>(root, keys.first(std::min(keys.size(), kWarmGroup)));
  }
}

}  // namespace

void Warm(const Inner& root, std::span<const std::string_view> keys) {
  WarmGroups<false>(root, keys);
}

void WarmForPut(const Inner& root, std::span<const std::string_view> keys) {
  WarmGroups<true>(root, keys);
}

Rank RankBefore(const Inner& root, std::string_view key) {
  Rank rank;
  const Inner* node = &root;
  for (;;) {
    const int at = ChildOf(*node, key);
    for (int i = 0; i < at; ++i) {
      rank.live += node->live[i];
      rank.bytes += node->bytes[i];
    }
    const Node* child = node->children[at];
    if (child->leaf) {
      const auto* leaf = static_cast<const Leaf*>(child);
      bool equal = false;
      const int pos = LowerBound(*leaf, key, equal);
      for (int i = 0; i < pos; ++i) {
        rank.live += leaf->bytes[i] != 0 ? 1 : 0;
        rank.bytes += leaf->bytes[i];
      }
      return rank;
    }
    node = static_cast<const Inner*>(child);
  }
}

std::int64_t CountBefore(const Inner& root, std::string_view key) {
  std::int64_t live = 0;
  const Inner* node = &root;
  for (;;) {
    const int at = ChildOf(*node, key);
    for (int i = 0; i < at; ++i) live += node->live[i];
    const Node* child = node->children[at];
    if (child->leaf) {
      const auto* leaf = static_cast<const Leaf*>(child);
      bool equal = false;
      const int pos = LowerBound(*leaf, key, equal);
      for (int i = 0; i < pos; ++i) live += leaf->bytes[i] != 0 ? 1 : 0;
      return live;
    }
    node = static_cast<const Inner*>(child);
  }
}

Rank Total(const Inner& root) {
  Rank rank;
  Sum(root, rank.live, rank.bytes);
  return rank;
}

std::uint64_t BytesOfFirst(const Inner& root, std::int64_t count) {
  std::uint64_t bytes = 0;
  const Node* node = &root;
  while (!node->leaf) {
    const auto* inner = static_cast<const Inner*>(node);
    int i = 0;
    while (i < inner->count && inner->live[i] <= count) {
      count -= inner->live[i];
      bytes += inner->bytes[i];
      ++i;
    }
    if (i == inner->count) return bytes;
    node = inner->children[i];
  }
  const auto* leaf = static_cast<const Leaf*>(node);
  for (int i = 0; i < leaf->count && count > 0; ++i) {
    if (leaf->bytes[i] == 0) continue;
    --count;
    bytes += leaf->bytes[i];
  }
  return bytes;
}

namespace {

// Visits the live keys in [begin, end) below `node`; a null bound is open. `enter(inner, i, whole)`
// decides whether to descend into a child, and `whole` says that all its keys are in the range.
template <typename Enter, typename Visit>
void VisitBetween(const Node& node, const std::string* begin, const std::string* end, Enter& enter,
                  Visit& visit) {
  if (node.leaf) {
    const auto& leaf = static_cast<const Leaf&>(node);
    bool equal = false;
    const int high = end == nullptr ? leaf.count : LowerBound(leaf, *end, equal);
    for (int i = begin == nullptr ? 0 : LowerBound(leaf, *begin, equal); i < high; ++i) {
      if (leaf.bytes[i] != 0) visit(leaf, i);
    }
    return;
  }
  const auto& inner = static_cast<const Inner&>(node);
  const int low = begin == nullptr ? 0 : ChildOf(inner, *begin);
  const int high = end == nullptr ? inner.count - 1 : ChildOf(inner, *end);
  for (int i = low; i <= high; ++i) {
    const std::string* const from = i == low ? begin : nullptr;
    const std::string* const to = i == high ? end : nullptr;
    if (enter(inner, i, from == nullptr && to == nullptr)) {
      VisitBetween(*inner.children[i], from, to, enter, visit);
    }
  }
}

template <typename Enter, typename Visit>
void VisitRange(const Inner& root, const KeyRange& range, Enter enter, Visit visit) {
  if (range.Empty()) return;
  VisitBetween(root, &range.begin, range.unbounded ? nullptr : &range.end, enter, visit);
}

}  // namespace

const Record* OldestOf(const Inner& root, const KeyRange& range) {
  Revision oldest = kNoneCreated;
  VisitRange(
      root, range,
      [&oldest](const Inner& inner, int i, bool whole) {
        if (whole) oldest = std::min(oldest, inner.oldest[i]);
        return inner.oldest[i] < oldest;
      },
      [&oldest](const Leaf& leaf, int i) {
        oldest = std::min(oldest, leaf.slots[i].record->create_revision());
      });
  Iterator it = Iterator::Live(root, oldest);
  for (it.Seek(range.begin); it.valid() && range.Contains(it.key()); it.Next()) {
    if (it.slot().record->create_revision() == oldest) return it.slot().record;
  }
  return nullptr;
}

std::uint64_t LargestOf(const Inner& root, const KeyRange& range) {
  std::uint32_t largest = 0;
  VisitRange(
      root, range,
      [&largest](const Inner& inner, int i, bool /*whole*/) { return inner.bytes[i] > largest; },
      [&largest](const Leaf& leaf, int i) { largest = std::max(largest, leaf.bytes[i]); });
  return largest;
}

Iterator Iterator::Live(const Inner& root, Revision created_max) {
  Iterator it(root);
  it.live_only_ = true;
  it.created_max_ = created_max;
  return it;
}

Iterator Iterator::ChangedAfter(const Inner& root, Revision revision) {
  Iterator it(root);
  it.changed_after_ = revision;
  return it;
}

void Iterator::Seek(std::string_view key) {
  depth_ = 0;
  const Inner* node = root_;
  for (;;) {
    const int i = ChildOf(*node, key);
    path_[depth_++] = {node, i};
    const Node* child = node->children[i];
    if (child->leaf) {
      leaf_ = static_cast<const Leaf*>(child);
      break;
    }
    node = static_cast<const Inner*>(child);
  }
  bool equal = false;
  pos_ = LowerBound(*leaf_, key, equal);
  SkipToKey();
}

// A walk's time is waiting for records to come from memory: ask for them ahead.
void Iterator::Prefetch(int pos) const {
  if (pos >= leaf_->count || (live_only_ && leaf_->bytes[pos] == 0)) return;
  PrefetchLines(leaf_->slots[pos].record, 4 * kCacheLineBytes);
}

void Iterator::Next() {
  constexpr int kAhead = 6;
  Prefetch(pos_ + kAhead);
  if (++pos_ == leaf_->count || !live()) SkipToKey();
}

// To the first key from the current position on that is not skipped.
void Iterator::SkipToKey() {
  while (leaf_ != nullptr) {
    while (live_only_ && pos_ < leaf_->count && !live()) ++pos_;
    if (pos_ < leaf_->count) return;
    NextLeaf();
  }
}

bool Iterator::Skips(const Inner& node, int child) const {
  if (node.newest[child] <= changed_after_) return true;
  return live_only_ && (node.live[child] == 0 || node.oldest[child] > created_max_);
}

void Iterator::NextLeaf() {
  while (depth_ > 0) {
    auto& [node, child] = path_[depth_ - 1];
    ++child;
    while (child < node->count && Skips(*node, child)) ++child;
    if (child == node->count) {
      --depth_;
    } else if (const Node* const below = node->children[child]; !below->leaf) {
      path_[depth_++] = {static_cast<const Inner*>(below), -1};
    } else {
      leaf_ = static_cast<const Leaf*>(below);
      pos_ = 0;
      for (int i = 0; i < 6; ++i) Prefetch(i);
      return;
    }
  }
  leaf_ = nullptr;
}

}  // namespace coppice::mvcc
