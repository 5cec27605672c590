#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "common/mvcc/footprint.h"
#include "common/mvcc/index/btree_node.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::mvcc {

// What a batch took out of the newest tree and older roots may still reach. Given to Tree::Free
// once no reader holds such a root (views.h).
struct Garbage {
  std::vector<Node*> nodes;
  std::vector<const Separator*> separators;
  std::vector<const Record*> records;  // one reference each
  std::vector<Older*> olders;

  std::size_t size() const {
    return nodes.size() + separators.size() + records.size() + olders.size();
  }
};

// What the newest records of a tree have of their values in memory.
struct HeldValues {
  std::uint64_t bytes = 0;  // of values that may leave it (Tree's value_min)
  std::uint64_t heads = 0;  // records whose value has left it

  void Add(const Record& record, std::size_t value_min) {
    heads += record.has_value() ? 0 : 1;
    bytes += Counted(record, value_min);
  }
  void Remove(const Record& record, std::size_t value_min) {
    heads -= record.has_value() ? 0 : 1;
    bytes -= Counted(record, value_min);
  }
  static std::size_t Counted(const Record& record, std::size_t value_min) {
    const bool counts = record.has_value() && record.value_size() >= value_min;
    return counts ? record.value_size() : 0;
  }
};

// A tree that was built in bulk (load/tree_builder.h). Tree::Adopt takes ownership of it.
struct BuiltTree {
  Inner* root;
  Footprint footprint;
  HeldValues held;
};

// The index: a copy-on-write B+-tree from keys to their newest record. A root stands for one
// immutable state; the writer's batch copies the nodes it touches, edits its own copies in place,
// and hands what they replaced to Commit's caller, or returns to the committed root by Rollback.
//
// Invariant: the root is an Inner; an Inner has a child; a leaf may be empty only as the single
// child of its parent. A record in the newest tree holds one reference. Thread: the writer. The
// functions below it read any root that is protected.
class Tree {
 public:
  // Trees that share a pool may free each other's garbage. `value_min`: held() counts the bytes of
  // values that are as large.
  explicit Tree(std::shared_ptr<NodePool> nodes = std::make_shared<NodePool>(),
                std::size_t value_min = 1);
  ~Tree();
  Tree(const Tree&) = delete;
  Tree& operator=(const Tree&) = delete;

  const Inner* root() const { return root_; }       // with the running batch's changes
  const HeldValues& held() const { return held_; }  // likewise

  const Footprint& footprint() const { return footprint_; }  // as of the last Commit or Settle

  // Makes `record` the newest of its key; the one before it, if any, joins the superseded ones.
  // Returns that one, or null; it stays valid until the batch ends.
  const Record* Put(RecordPtr record);
  // Replaces a key's record by one of the same version, with its value or without.
  void SetRecord(RecordPtr record);
  // Replaces the superseded versions of a key that exists; `older` may be null. Takes it.
  void SetOlder(std::string_view key, Older* older);
  // The key must exist.
  void Remove(std::string_view key);
  // The batch will replace about so many more records.
  void Reserve(std::size_t records);

  void Commit(Garbage& out);
  void Rollback();
  // While no reader has seen any root: keeps the changes, frees what they replaced, and lets the
  // batch go on editing in place.
  void Settle();
  // While no reader has seen any root: frees the contents, and commits `built` in their place.
  void Adopt(const BuiltTree& built);
  void Free(Garbage& garbage);
  // Frees up to `parts_max` parts of it and takes those from that number; true once all are gone.
  bool FreeSome(Garbage& garbage, std::size_t& parts_max);

 private:
  struct Step {
    Inner* node;
    int child;
  };
  struct Path {
    Step steps[16];
    int depth = 0;
  };
  // Parts are measured as they are added, while they are in the CPU's cache.
  struct Parts {
    void Add(Node* node);
    void Add(const Separator* separator);
    void Add(Older* older);
    void Add(const Record* record, std::size_t value_min);

    Garbage list;
    Footprint footprint;
  };
  Leaf* NewLeaf(const Leaf& like);
  Inner* NewInner(const Inner& like);
  Leaf* NewLeaf() { return NewLeaf(Leaf(batch_)); }
  Inner* NewInner() { return NewInner(Inner(batch_)); }
  Inner* EditRoot();
  Leaf* EditLeaf(Inner& parent, int i);
  Inner* EditInner(Inner& parent, int i);
  Inner* Descend(std::string_view key, Path& path);
  Slot& EditSlot(std::string_view key);
  void SplitInner(Inner& parent, int i);
  void SplitLeaf(Inner& parent, int i, std::string_view key);
  OlderRef Supersede(const Slot& slot, bool deleted);
  void Replace(Leaf& leaf, int pos, const Record* record);
  bool RemoveBelow(Inner& node, std::string_view key);
  void Rebalance(Inner& node, int i);
  void Merge(Inner& node, int left);
  void DropChild(Inner& node, int i);
  void Collapse();
  static void UpdateSums(Inner& node, int i);
  static void UpdateOldest(const Path& path, Revision before, Revision after);

  const std::shared_ptr<NodePool> pool_;
  const std::size_t value_min_;
  std::uint64_t batch_ = 1;
  Parts made_;     // by the running batch
  Parts retired_;  // by the running batch
  Inner* root_;
  Inner* committed_;
  HeldValues held_;
  HeldValues committed_held_;
  Footprint footprint_;
};

// --- Reading a root.

struct Rank {
  std::int64_t live = 0;
  std::uint64_t bytes = 0;  // framed
};

// Null if the key was never written, or is gone with its history.
const Slot* Find(const Inner& root, std::string_view key);
// Brings what Find of each of `keys` looks at into the cache, and the records found: walks that go
// side by side wait for memory together, where one after the other each waits alone.
void Warm(const Inner& root, std::span<const std::string_view> keys);
// The same for Tree::Put, which needs no value, and adds to a key's superseded versions.
void WarmForPut(const Inner& root, std::span<const std::string_view> keys);
// Of the live keys below `key`.
Rank RankBefore(const Inner& root, std::string_view key);
std::int64_t CountBefore(const Inner& root, std::string_view key);  // RankBefore().live, sooner
Rank Total(const Inner& root);
// Framed bytes of the `count` lowest live keys.
std::uint64_t BytesOfFirst(const Inner& root, std::int64_t count);
// The first of the range's live keys with the lowest create revision; null if it has none.
// O(log n).
const Record* OldestOf(const Inner& root, const KeyRange& range);
// Framed bytes of the range's largest live key. Visits the leaves with live keys, but no record.
std::uint64_t LargestOf(const Inner& root, const KeyRange& range);

// Walks keys upwards, tombstones included.
class Iterator {
 public:
  explicit Iterator(const Inner& root) : root_(&root) {}
  // One that skips tombstones, any number of them in O(log n). It also skips the subtrees whose
  // keys were all created after `created_max`, but may still stop at such a key.
  static Iterator Live(const Inner& root, Revision created_max = kNoneCreated);
  // One that skips the subtrees in which no key was put or deleted after `revision`. It still stops
  // at the unchanged keys of the leaves that it enters.
  static Iterator ChangedAfter(const Inner& root, Revision revision);
  void Seek(std::string_view key);  // to the first key >= `key`
  bool valid() const { return leaf_ != nullptr; }
  const Slot& slot() const { return leaf_->slots[pos_]; }
  std::string_view key() const { return leaf_->Key(pos_); }
  bool live() const { return leaf_->bytes[pos_] != 0; }
  std::uint32_t bytes() const { return leaf_->bytes[pos_]; }  // framed; 0: deleted
  void Next();

 private:
  void Prefetch(int pos) const;
  bool Skips(const Inner& node, int child) const;
  void NextLeaf();
  void SkipToKey();

  struct Step {
    const Inner* node;
    int child;
  };
  const Inner* root_;
  bool live_only_ = false;
  Revision created_max_ = kNoneCreated;
  Revision changed_after_ = -1;
  Step path_[16]{};
  int depth_ = 0;
  const Leaf* leaf_ = nullptr;
  int pos_ = 0;
};

}  // namespace coppice::mvcc
