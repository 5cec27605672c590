#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "common/base/status.h"
#include "rocksdb/db.h"

namespace coppice::mvcc {

// OpenSnapshots owns the RocksDB snapshots from which backups, hashes and snapshot transfers read.
// It tells which of them see a row, and lets SpaceKeeper cancel one without waiting for its reader.
// Thread: any.
class OpenSnapshots {
 public:
  using Id = std::uint64_t;
  using Snapshot = std::shared_ptr<const rocksdb::Snapshot>;

  explicit OpenSnapshots(rocksdb::DB& db) : db_(db) {}

  Id Open();
  void Close(Id id);
  // From now on the snapshot's rows may disappear, also while a reader still has it from Find. So a
  // read is valid only if Find succeeds after it.
  void Cancel(Id id, const Status& reason);
  // Returns Cancel's reason once the snapshot is canceled. It must not be closed.
  StatusOr<Snapshot> Find(Id id) const;

  // These three leave out canceled snapshots.
  bool IsOpen(Id id) const;
  // Those that were taken after the write `first` and before the write `last`.
  std::vector<Id> Between(rocksdb::SequenceNumber first, rocksdb::SequenceNumber last) const;
  // A snapshot whose lookup fails counts as seeing the row.
  std::vector<Id> Seeing(rocksdb::ColumnFamilyHandle& family, const rocksdb::Slice& key) const;

 private:
  std::map<Id, Snapshot> All() const;

  rocksdb::DB& db_;
  mutable std::mutex mutex_;  // protects the rest
  Id last_ = 0;
  std::map<Id, Snapshot> open_;
  std::map<Id, Status> canceled_;
};

}  // namespace coppice::mvcc
