#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string_view>
#include <utility>

#include "common/mvcc_types/key_range.h"

namespace coppice::replica {

// The base of what a RangeIndex finds by its range.
struct RangeEntry {
  explicit RangeEntry(mvcc::KeyRange the_range) : range(std::move(the_range)) {}

  const mvcc::KeyRange range;  // not empty
  // The index's own: of its treap, unused for single keys.
  RangeEntry* left = nullptr;
  RangeEntry* right = nullptr;
  RangeEntry* last_end = nullptr;  // in this subtree, who ends last
  std::uint64_t priority = 0;
};

// RangeIndex finds the ranges that hold a key, and the range that another one lies in. It keeps
// single keys in a hash, and other ranges in a treap by begin where each node knows the latest end
// below it (an interval tree: Cormen et al., section 14.3). Priorities are a hash of a counter, so
// a run repeats exactly. Owns no entry. No two entries have the same range.
class RangeIndex {
 public:
  RangeIndex() = default;
  RangeIndex(const RangeIndex&) = delete;
  RangeIndex& operator=(const RangeIndex&) = delete;

  void Insert(RangeEntry& entry);
  void Erase(RangeEntry& entry);
  RangeEntry* Find(const mvcc::KeyRange& range) const;
  // An entry that is no single key and that `range` lies in, which may be `range` itself; null:
  // none. Of several, the one that ends last, and of those the one that begins first.
  RangeEntry* FindAround(const mvcc::KeyRange& range) const;
  // An entry that lies in no other; null if there is none at all.
  RangeEntry* Outermost() const;

  // A visitor changes nothing here.
  template <typename Visit>  // visit(RangeEntry&)
  void ForEachMatch(std::string_view key, Visit&& visit) const {
    const auto single = single_.find(key);
    if (single != single_.end()) visit(**single);
    Stab(root_, key, visit);
  }
  template <typename Visit>
  void ForEach(Visit&& visit) const {
    for (RangeEntry* entry : single_) visit(*entry);
    Walk(root_, visit);
  }
  std::size_t size() const { return single_.size() + treap_size_; }

 private:
  struct KeyLess {
    using is_transparent = void;
    static std::string_view Key(std::string_view key) { return key; }
    static std::string_view Key(const RangeEntry* e) { return e->range.begin; }
    template <typename A, typename B>
    bool operator()(const A& a, const B& b) const {
      return Key(a) < Key(b);
    }
  };

  template <typename Visit>
  static void Stab(RangeEntry* node, std::string_view key, Visit& visit) {
    while (node != nullptr) {
      const mvcc::KeyRange& last = node->last_end->range;
      if (!last.unbounded && key.compare(last.end) >= 0) return;
      Stab(node->left, key, visit);
      if (key < node->range.begin) return;
      if (node->range.Contains(key)) visit(*node);
      node = node->right;
    }
  }
  template <typename Visit>
  static void Walk(RangeEntry* node, Visit& visit) {
    if (node == nullptr) return;
    Walk(node->left, visit);
    visit(*node);
    Walk(node->right, visit);
  }

  // No hash table: clients choose the keys, and could have them collide. With a seed of its own the
  // order of ForEach would not repeat.
  std::set<RangeEntry*, KeyLess> single_;
  RangeEntry* root_ = nullptr;
  std::size_t treap_size_ = 0;
  std::uint64_t inserted_ = 0;
};

}  // namespace coppice::replica
