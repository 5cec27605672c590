#pragma once

#include <optional>
#include <string>
#include <vector>

#include "voter/attach/proposer.h"
#include "voter/attach/snapshot.h"

namespace coppice::attach {

// Returns an entry that puts the store into the mode kLoading, or keeps it there.
mvcc::AttachOp StagingOp(const Replica& replica);
// Returns the entry that ends a load at `revision`.
mvcc::AttachOp EndOfLoad(const Replica& replica, Revision revision);

// Loader brings the store up to a snapshot of etcd. It stages the deletions that etcd has compacted
// away and then the rows, and continues what an earlier load has staged. Pure.
class Loader {
 public:
  // The snapshot must have all that the store has, or has staged.
  Loader(Context& context, Calls& calls, const mvcc::Store& store, const Limits& limits,
         Snapshot::Ptr snapshot);

  // Requires an idle proposer. Returns true once the load is applied.
  bool Step(Proposer& log);
  const std::string& activity() const { return activity_; }

 private:
  void ReadRows(mvcc::RowId after);

  Context& context_;
  Calls& calls_;
  const mvcc::Store& store_;
  const Limits& limits_;
  const Snapshot::Ptr snapshot_;
  std::vector<std::string> erase_;
  std::optional<std::vector<mvcc::MirrorRow>> rows_;  // the next ones; none: they are being read
  bool ended_ = false;
  std::string activity_ = "reading the snapshot of etcd";
};

}  // namespace coppice::attach
