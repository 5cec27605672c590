#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/auth/rules.h"
#include "common/backup/etcd_reader.h"
#include "common/mvcc/store.h"
#include "voter/attach/calls.h"

namespace coppice::attach {

// Snapshot is a downloaded copy of etcd's database. Its methods read much of the file, and belong
// on a worker thread. Immutable. Thread: any.
class Snapshot {
 public:
  using Ptr = std::shared_ptr<const Snapshot>;
  // Downloads and verifies one. `done` gets an error or the snapshot, and `activity` the progress.
  // Returns the download's ID.
  static CallId Fetch(Calls& calls, std::string& activity, std::function<void(StatusOr<Ptr>)> done);
  static StatusOr<Ptr> Open(std::shared_ptr<const SnapshotFile> file);

  Revision revision() const { return revisions_.last; }
  Revision compaction() const { return revisions_.compacted; }

  // Returns the rows after `after`, about `bytes_max` of them; none at the end.
  StatusOr<std::vector<mvcc::MirrorRow>> RowsAfter(mvcc::RowId after, std::size_t bytes_max) const;
  // Returns the store's live keys whose deletion this snapshot's compaction has removed.
  StatusOr<std::vector<std::string>> DeletedKeys(const mvcc::Store& store) const;
  // Compares all keys with the store's at revision(). Returns a difference, or an empty string.
  StatusOr<std::string> Compare(const mvcc::Store& store) const {
    return CompareKeys(store, revision());
  }
  // Likewise for every revision that both sides have. The store has those from `compacted` through
  // `last`, which revision() must have reached. If the snapshot is compacted beyond them, the store
  // must have the keys that have not changed since.
  StatusOr<std::string> CompareHistory(const mvcc::Store& store, Revision compacted,
                                       Revision last) const;
  StatusOr<std::vector<mvcc::Lease>> Leases() const;
  StatusOr<auth::RulesPtr> Rules() const;

 private:
  Snapshot(std::shared_ptr<const SnapshotFile> file, backup::EtcdReader reader)
      : file_(std::move(file)), reader_(std::move(reader)) {}
  StatusOr<std::string> CompareKeys(const mvcc::Store& store, Revision at) const;
  StatusOr<Revision> FirstChangeThatDiffers(const std::vector<mvcc::EventBatchPtr>& ours,
                                            Revision from, Revision end) const;

  const std::shared_ptr<const SnapshotFile> file_;
  const backup::EtcdReader reader_;
  backup::EtcdReader::Revisions revisions_;
};

// Comparison downloads a snapshot, and compares all keys once the store has reached its revision. A
// difference ends the connection as diverged. It may be destroyed at any time. Pure.
class Comparison {
 public:
  using Reader = std::function<Status(const Snapshot&)>;

  // `reader`, if any, runs on the worker thread after the comparison.
  Comparison(Calls& calls, const mvcc::Store& store, Reader reader = nullptr);

  // Returns a string once, at the end: empty if the keys are equal, or why that is unknown.
  std::optional<std::string> Step(const Replica& replica);
  CallId download() const { return download_; }
  const std::string& activity() const { return progress_->activity; }

 private:
  struct Progress {
    std::string activity;
    Snapshot::Ptr snapshot;  // that waits for the store
    std::optional<std::string> outcome;
  };

  Calls& calls_;
  const mvcc::Store& store_;
  const Reader reader_;
  const std::shared_ptr<Progress> progress_ = std::make_shared<Progress>();
  CallId download_ = 0;
};

}  // namespace coppice::attach
