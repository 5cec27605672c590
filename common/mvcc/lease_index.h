#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/auth/access.h"
#include "common/mvcc/index/btree.h"
#include "common/mvcc_types/ops.h"

namespace coppice::mvcc {

// LeaseIndex knows all leases, and which keys belong to each. It is a tree beside the index of keys
// and follows the same rules: a batch is committed or rolled back, and each view has a root of its
// own (btree.h; leases.h reads it). Nodes of both trees come from one pool, and so share a Garbage.
//
// Keys of the tree: 'L' and the id for a lease, 'K', the id and the key for a key that belongs to
// it. Ids have 8 bytes, big-endian. Thread: the writer's.
class LeaseIndex {
 public:
  explicit LeaseIndex(std::shared_ptr<NodePool> nodes) : tree_(std::move(nodes)) {}

  const Inner* root() const { return tree_.root(); }
  const Footprint& footprint() const { return tree_.footprint(); }

  void Put(const Lease& lease);  // a new one, or in place of the one with its id
  void Erase(std::int64_t id);   // the lease alone; it must exist
  // A key's newest record is `now`, and was `before` (null: there was none).
  void KeyChanged(const Record* before, const Record& now);

  void Commit(Garbage& garbage);  // adds to it
  void Rollback() { tree_.Rollback(); }
  void Settle() { tree_.Settle(); }

  // For building the tree in bulk: the record that it has for a leased key, and that one's memory.
  static RecordPtr KeyRecord(const Record& leased);
  static std::uint64_t KeyRecordBytes(const Record& leased);
  void Adopt(const BuiltTree& built) { tree_.Adopt(built); }

 private:
  Tree tree_;
};

// How a lease is stored, its id aside: varints of ttl, remaining and granted
// (docs/internals/formats.md).
std::string EncodeLease(const Lease& lease);
bool DecodeLease(std::string_view bytes, Lease& lease);

// --- Reading a root; what leases.h does with that of a view.
bool FindLease(const Inner& root, std::int64_t id, Lease& lease);
// At the first key of that lease; ends with KeyOfLease.
Iterator SeekLeaseKeys(const Inner& root, std::int64_t id);
// The key at which `at` stands, if it belongs to that lease; else there are no more, and it is
// false.
bool KeyOfLease(const Iterator& at, std::int64_t id, std::string_view& key);
auth::LeaseKeys LeaseKeysOf(const Inner& root);
// The number of the lease's keys.
std::uint64_t KeysOfLease(const Inner& root, std::int64_t id);

}  // namespace coppice::mvcc
