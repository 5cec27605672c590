#pragma once

#include <cstddef>
#include <span>

#include "client/ctl/history/plan.h"
#include "client/ctl/history/reader.h"
#include "client/ctl/history/space_guard.h"

namespace coppice::ctl {

// RepairWriter checks repairs against the cluster and writes them, one transaction at a time. Every
// write is guarded, so a transaction of unknown outcome can be sent again. The reader, the spool
// and the guard must outlive it. Thread: one; calls block.
class RepairWriter {
 public:
  // `request_bytes_max` is the server's limit, or 0 for its default.
  RepairWriter(HistoryReader& reader, const Spool& spool, SpaceGuard& space,
               std::size_t request_bytes_max, LeasePolicy leases);

  // Updates the state of the pending repairs from the leases, and the keys at `revision` or now.
  Outcome Check(std::span<KeyRepair> repairs, Revision revision = 0);
  // Fails unless the user may write every pending key and use its lease. Changes no key.
  Outcome CheckRights(std::span<KeyRepair> repairs);
  std::size_t CountTransactions(std::span<KeyRepair> repairs) const;

  // Settles the next batch and drops it from `rest`. If the server refuses its size or is short of
  // space, it is split, unless `atomic`.
  Outcome WriteNext(std::span<KeyRepair>& rest, bool atomic);

  // The revisions of the first and the last acknowledged transaction, or 0.
  Revision first_revision() const { return first_revision_; }
  Revision last_revision() const { return last_revision_; }

 private:
  TxnLimits limits() const;
  Outcome CheckLeases(std::span<KeyRepair> repairs);
  Outcome Build(std::span<const KeyRepair> batch, etcdserverpb::TxnRequest& txn) const;
  // Lowers the limit that `refusal` names, if any.
  bool Shrink(const Status& refusal, const etcdserverpb::TxnRequest& txn);

  HistoryReader& reader_;
  const Spool& spool_;
  SpaceGuard& space_;
  const LeasePolicy leases_;
  TxnLimits limits_;
  Revision first_revision_ = 0;
  Revision last_revision_ = 0;
};

}  // namespace coppice::ctl
