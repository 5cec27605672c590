#include "common/mvcc/rocksdb/open_snapshots.h"

#include <utility>

namespace coppice::mvcc {

// The snapshot is taken under the lock, so that Seeing misses none that is older than its call.
OpenSnapshots::Id OpenSnapshots::Open() {
  const std::lock_guard lock(mutex_);
  open_[++last_] = Snapshot(db_.GetSnapshot(), [&db = db_](const rocksdb::Snapshot* snapshot) {
    db.ReleaseSnapshot(snapshot);
  });
  return last_;
}

void OpenSnapshots::Close(Id id) {
  decltype(open_)::node_type closed;  // declared first: released once the lock is gone
  const std::lock_guard lock(mutex_);
  closed = open_.extract(id);
  canceled_.erase(id);
}

void OpenSnapshots::Cancel(Id id, const Status& reason) {
  decltype(open_)::node_type closed;  // as in Close
  const std::lock_guard lock(mutex_);
  closed = open_.extract(id);
  if (closed) canceled_[id] = reason;
}

StatusOr<OpenSnapshots::Snapshot> OpenSnapshots::Find(Id id) const {
  const std::lock_guard lock(mutex_);
  const auto open = open_.find(id);
  if (open == open_.end()) return canceled_.at(id);
  return open->second;
}

bool OpenSnapshots::IsOpen(Id id) const {
  const std::lock_guard lock(mutex_);
  return open_.contains(id);
}

std::vector<OpenSnapshots::Id> OpenSnapshots::Between(rocksdb::SequenceNumber first,
                                                      rocksdb::SequenceNumber last) const {
  std::vector<Id> ids;
  for (const auto& [id, snapshot] : All()) {
    const rocksdb::SequenceNumber sequence = snapshot->GetSequenceNumber();
    if (first <= sequence && sequence < last) ids.push_back(id);
  }
  return ids;
}

std::vector<OpenSnapshots::Id> OpenSnapshots::Seeing(rocksdb::ColumnFamilyHandle& family,
                                                     const rocksdb::Slice& key) const {
  std::vector<Id> ids;
  for (const auto& [id, snapshot] : All()) {
    rocksdb::ReadOptions read;
    read.snapshot = snapshot.get();
    rocksdb::PinnableSlice value;
    if (!db_.Get(read, &family, key, &value).IsNotFound()) ids.push_back(id);
  }
  return ids;
}

std::map<OpenSnapshots::Id, OpenSnapshots::Snapshot> OpenSnapshots::All() const {
  const std::lock_guard lock(mutex_);
  return open_;
}

}  // namespace coppice::mvcc
