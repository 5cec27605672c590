#include "common/mvcc/index/btree.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace coppice::mvcc {
namespace {

constexpr int kMergeBelow = kFanout / 4;
constexpr int kMergedMax = kFanout * 3 / 4;
constexpr std::uint32_t kOlderFirst = 2;
constexpr std::size_t kFreeAhead = 16;  // parts that are prefetched

// Everything below `node`, records included.
void DeleteTree(Node* node, NodePool& pool) {
  if (node->leaf) {
    auto* leaf = static_cast<Leaf*>(node);
    for (int i = 0; i < leaf->count; ++i) FreeSlot(leaf->slots[i]);
  } else {
    auto* inner = static_cast<Inner*>(node);
    for (int i = 0; i < inner->count; ++i) {
      DeleteTree(inner->children[i], pool);
      if (inner->separators[i] != nullptr) Separator::Delete(inner->separators[i]);
    }
  }
  pool.Delete(node);
}

Revision CreatedIfLive(const Record* record) {
  return record == nullptr || record->tombstone() ? kNoneCreated : record->create_revision();
}

// The last ones of `parts`, as many as `parts_max` allows.
template <typename T, typename F>
void FreeLast(std::vector<T>& parts, std::size_t& parts_max, F free) {
  const std::size_t keep = parts.size() - std::min(parts.size(), parts_max);
  for (std::size_t i = keep; i < parts.size(); ++i) {
    if (i + kFreeAhead < parts.size()) __builtin_prefetch(parts[i + kFreeAhead]);
    free(parts[i]);
  }
  parts_max -= parts.size() - keep;
  parts.resize(keep);
}

}  // namespace

void Tree::Parts::Add(Node* node) {
  list.nodes.push_back(node);
  footprint.Add(*node);
}

void Tree::Parts::Add(const Separator* separator) {
  list.separators.push_back(separator);
  footprint.Add(*separator);
}

void Tree::Parts::Add(Older* older) {
  list.olders.push_back(older);
  footprint.Add(*older);
}

void Tree::Parts::Add(const Record* record, std::size_t value_min) {
  list.records.push_back(record);
  footprint.Add(*record, value_min);
}

void Tree::Free(Garbage& garbage) {
  std::size_t all = SIZE_MAX;
  FreeSome(garbage, all);
}

bool Tree::FreeSome(Garbage& garbage, std::size_t& parts_max) {
  FreeLast(garbage.nodes, parts_max, [this](Node* node) { pool_->Delete(node); });
  FreeLast(garbage.separators, parts_max, Separator::Delete);
  FreeLast(garbage.records, parts_max, [](const Record* record) { record->Unref(); });
  FreeLast(garbage.olders, parts_max, Older::Delete);
  if (garbage.size() > 0) return false;
  garbage = Garbage();
  return true;
}

Tree::Tree(std::shared_ptr<NodePool> nodes, std::size_t value_min)
    : pool_(std::move(nodes)), value_min_(value_min), root_(NewInner()), committed_(root_) {
  InsertChild(*root_, 0, {nullptr, NewLeaf(), 0, 0});
  Garbage none;
  Commit(none);
}

Tree::~Tree() {
  Rollback();
  DeleteTree(root_, *pool_);
}

Leaf* Tree::NewLeaf(const Leaf& like) {
  Leaf* leaf = pool_->New(like);
  leaf->batch = batch_;
  made_.Add(leaf);
  return leaf;
}

Inner* Tree::NewInner(const Inner& like) {
  Inner* inner = pool_->New(like);
  inner->batch = batch_;
  made_.Add(inner);
  return inner;
}

Inner* Tree::EditRoot() {
  if (root_->batch == batch_) return root_;
  retired_.Add(root_);
  root_ = NewInner(*root_);
  return root_;
}

Leaf* Tree::EditLeaf(Inner& parent, int i) {
  auto* leaf = static_cast<Leaf*>(parent.children[i]);
  if (leaf->batch == batch_) return leaf;
  retired_.Add(leaf);
  Leaf* copy = NewLeaf(*leaf);
  parent.children[i] = copy;
  return copy;
}

Inner* Tree::EditInner(Inner& parent, int i) {
  auto* inner = static_cast<Inner*>(parent.children[i]);
  if (inner->batch == batch_) return inner;
  retired_.Add(inner);
  Inner* copy = NewInner(*inner);
  parent.children[i] = copy;
  return copy;
}

void Tree::UpdateSums(Inner& node, int i) {
  Sum(*node.children[i], node.live[i], node.bytes[i]);
  node.oldest[i] = OldestIn(*node.children[i]);
  node.newest[i] = NewestIn(*node.children[i]);
}

// The create revision of the key at the end of the path has changed.
void Tree::UpdateOldest(const Path& path, Revision before, Revision after) {
  for (int d = path.depth - 1; d >= 0 && before != after; --d) {
    const auto [node, child] = path.steps[d];
    Revision& oldest = node->oldest[child];
    if (after < oldest) {
      oldest = after;
    } else if (before == oldest) {
      oldest = OldestIn(*node->children[child], before);
    } else {
      return;
    }
  }
}

// Returns the parent of the leaf for `key`, all on the way editable and with room for one child
// more, so that a split never has to climb.
Inner* Tree::Descend(std::string_view key, Path& path) {
  Inner* node = EditRoot();
  if (node->count == kFanout) {
    Inner* grown = NewInner();
    InsertChild(*grown, 0, {nullptr, node, 0, 0});  // the split sets the sums
    root_ = node = grown;
    SplitInner(*node, 0);
  }
  for (;;) {
    int i = ChildOf(*node, key);
    if (node->children[i]->leaf) return node;
    Inner* child = EditInner(*node, i);
    if (child->count == kFanout) {
      SplitInner(*node, i);
      i = ChildOf(*node, key);
      child = static_cast<Inner*>(node->children[i]);
    }
    COPPICE_CHECK(path.depth < 16);
    path.steps[path.depth++] = {node, i};
    node = child;
  }
}

void Tree::SplitInner(Inner& parent, int i) {
  auto* left = static_cast<Inner*>(parent.children[i]);
  Inner* right = NewInner();
  MoveTail(*left, left->count / 2, *right);
  const Separator* separator = std::exchange(right->separators[0], nullptr);
  Reindex(*left);
  Reindex(*right);
  InsertChild(parent, i + 1, {separator, right, 0, 0});
  UpdateSums(parent, i);
  UpdateSums(parent, i + 1);
}

// Keys that arrive in ascending order leave full leaves behind.
void Tree::SplitLeaf(Inner& parent, int i, std::string_view key) {
  Leaf* left = EditLeaf(parent, i);
  Leaf* right = NewLeaf();
  const bool appending = left->Key(left->count - 1) < key;
  MoveTail(*left, appending ? left->count - 4 : left->count / 2, *right);
  Reindex(*left);
  Reindex(*right);
  const Separator* separator = NewSeparator(*left, *right);
  made_.Add(separator);
  InsertChild(parent, i + 1, {separator, right, 0, 0});
  UpdateSums(parent, i);
  UpdateSums(parent, i + 1);
}

// Returns the slot's superseded versions with its record added. A delete allocates no spare
// capacity, because memory is reserved for deleting all keys at once.
OlderRef Tree::Supersede(const Slot& slot, bool deleted) {
  if (deleted && slot.older == nullptr && OlderRef::CanPack(*slot.record)) {
    return OlderRef::Pack(*slot.record);
  }
  Older* list = slot.older.list();
  if (list == nullptr || list->full()) {
    if (list != nullptr) retired_.Add(list);
    Superseded scratch{};
    const auto versions = slot.older.items(scratch);
    const auto size = static_cast<std::uint32_t>(versions.size());
    list = Older::New(deleted ? size + 1 : std::max(kOlderFirst, size * 2));
    made_.Add(list);
    for (const Superseded& version : versions) list->Append(version);
  }
  list->Append(Superseded(*slot.record));
  return list;
}

void Tree::Replace(Leaf& leaf, int pos, const Record* record) {
  Slot slot = leaf.slots[pos];
  slot.older = Supersede(slot, record->tombstone());
  held_.Remove(*slot.record, value_min_);
  retired_.Add(slot.record, value_min_);
  slot.record = record;
  SetSlot(leaf, pos, slot);
}

const Record* Tree::Put(RecordPtr owned) {
  const Record* record = owned.Release();
  made_.Add(record, value_min_);
  held_.Add(*record, value_min_);
  const std::string_view key = record->key();
  Path path;
  Inner* parent = Descend(key, path);
  int i = ChildOf(*parent, key);
  bool equal = false;
  int pos = LowerBound(static_cast<Leaf&>(*parent->children[i]), key, equal);
  if (!equal && parent->children[i]->count == kFanout) {
    SplitLeaf(*parent, i, key);
    i = ChildOf(*parent, key);
    pos = LowerBound(static_cast<Leaf&>(*parent->children[i]), key, equal);
  }
  Leaf* leaf = EditLeaf(*parent, i);
  const Record* before = equal ? leaf->slots[pos].record : nullptr;
  const std::uint32_t bytes_before = equal ? leaf->bytes[pos] : 0;
  if (equal) {
    Replace(*leaf, pos, record);
  } else {
    InsertSlot(*leaf, pos, {record, nullptr});
  }
  const std::int64_t live = (leaf->bytes[pos] != 0 ? 1 : 0) - (bytes_before != 0 ? 1 : 0);
  const std::uint64_t bytes = std::uint64_t{leaf->bytes[pos]} - bytes_before;  // wraps, as sums do
  path.steps[path.depth++] = {parent, i};
  for (int d = 0; d < path.depth; ++d) {
    const auto [node, child] = path.steps[d];
    node->live[child] += live;
    node->bytes[child] += bytes;
    node->newest[child] = std::max(node->newest[child], record->mod_revision());
  }
  UpdateOldest(path, CreatedIfLive(before), CreatedIfLive(record));
  return before;
}

// The key must exist.
Slot& Tree::EditSlot(std::string_view key) {
  Path path;
  Inner* parent = Descend(key, path);
  Leaf* leaf = EditLeaf(*parent, ChildOf(*parent, key));
  bool equal = false;
  const int pos = LowerBound(*leaf, key, equal);
  COPPICE_CHECK(equal);
  return leaf->slots[pos];
}

// The sums stay: they count a value wherever it is.
void Tree::SetRecord(RecordPtr owned) {
  const Record* record = owned.Release();
  made_.Add(record, value_min_);
  Slot& slot = EditSlot(record->key());
  COPPICE_CHECK(slot.record->id() == record->id(), "another version has sums of its own");
  held_.Remove(*slot.record, value_min_);
  held_.Add(*record, value_min_);
  retired_.Add(slot.record, value_min_);
  slot.record = record;
}

void Tree::SetOlder(std::string_view key, Older* older) {
  if (older != nullptr) made_.Add(older);
  Slot& slot = EditSlot(key);
  if (Older* before = slot.older.list()) retired_.Add(before);
  slot.older = older;
}

void Tree::Remove(std::string_view key) {
  COPPICE_CHECK(RemoveBelow(*EditRoot(), key));
  Collapse();
}

bool Tree::RemoveBelow(Inner& node, std::string_view key) {
  const int i = ChildOf(node, key);
  if (!node.children[i]->leaf) {
    if (!RemoveBelow(*EditInner(node, i), key)) return false;
  } else {
    Leaf* leaf = EditLeaf(node, i);
    bool equal = false;
    const int pos = LowerBound(*leaf, key, equal);
    if (!equal) return false;
    held_.Remove(*leaf->slots[pos].record, value_min_);
    retired_.Add(leaf->slots[pos].record, value_min_);
    if (Older* older = leaf->slots[pos].older.list()) retired_.Add(older);
    EraseSlot(*leaf, pos);
  }
  // Compaction removes tombstones, which must not cost a look at every record of the leaf.
  const std::int64_t live_before = node.live[i];
  Sum(*node.children[i], node.live[i], node.bytes[i]);
  if (node.live[i] != live_before) node.oldest[i] = OldestIn(*node.children[i], node.oldest[i]);
  Rebalance(node, i);
  return true;
}

void Tree::Rebalance(Inner& node, int i) {
  const int count = node.children[i]->count;
  if (count >= kMergeBelow || node.count == 1) return;
  if (count == 0) {
    DropChild(node, i);
    return;
  }
  if (i > 0 && node.children[i - 1]->count + count <= kMergedMax) {
    Merge(node, i - 1);
  } else if (i + 1 < node.count && node.children[i + 1]->count + count <= kMergedMax) {
    Merge(node, i);
  }
}

void Tree::DropChild(Inner& node, int i) {
  retired_.Add(node.children[i]);
  const Separator* gone = node.separators[i == 0 ? 1 : i];
  if (gone != nullptr) retired_.Add(gone);
  EraseChild(node, i);
}

void Tree::Merge(Inner& node, int left) {
  const Separator* separator = node.separators[left + 1];
  Node* right = node.children[left + 1];
  if (right->leaf) {
    Leaf* into = EditLeaf(node, left);
    Leaf copy(*static_cast<Leaf*>(right));
    MoveTail(copy, 0, *into);
    Reindex(*into);
    retired_.Add(separator);
  } else {
    Inner* into = EditInner(node, left);
    Inner copy(*static_cast<Inner*>(right));
    copy.separators[0] = separator;
    MoveTail(copy, 0, *into);
    Reindex(*into);
  }
  retired_.Add(right);
  EraseChild(node, left + 1);
  UpdateSums(node, left);
}

void Tree::Collapse() {
  while (root_->count == 1 && !root_->children[0]->leaf) {
    retired_.Add(root_);
    root_ = static_cast<Inner*>(root_->children[0]);
  }
}

void Tree::Reserve(std::size_t records) {
  for (Parts* parts : {&made_, &retired_}) {
    parts->list.records.reserve(parts->list.records.size() + records);
  }
}

void Tree::Commit(Garbage& out) {
  footprint_.Update(made_.footprint, retired_.footprint);
  made_ = Parts();
  out = std::move(retired_.list);
  retired_ = Parts();
  committed_ = root_;
  committed_held_ = held_;
  ++batch_;
}

void Tree::Rollback() {
  root_ = committed_;
  held_ = committed_held_;
  retired_ = Parts();
  Free(made_.list);
  made_ = Parts();
  ++batch_;
}

void Tree::Adopt(const BuiltTree& built) {
  Rollback();
  DeleteTree(root_, *pool_);
  root_ = committed_ = built.root;
  held_ = committed_held_ = built.held;
  footprint_ = built.footprint;
}

void Tree::Settle() {
  footprint_.Update(made_.footprint, retired_.footprint);
  made_ = Parts();
  Free(retired_.list);
  retired_ = Parts();
  committed_ = root_;
  committed_held_ = held_;
}

}  // namespace coppice::mvcc
