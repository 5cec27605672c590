#include "voter/attach/loader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <utility>

namespace coppice::attach {

mvcc::AttachOp StagingOp(const Replica& replica) {
  mvcc::AttachOp op{.state = replica.state};
  if (replica.mode() == mvcc::AttachMode::kFencing) op.state.reason = "etcd was too far ahead";
  op.state.mode = mvcc::AttachMode::kLoading;
  return op;
}

mvcc::AttachOp EndOfLoad(const Replica& replica, Revision revision) {
  mvcc::AttachOp op{.state = replica.state, .revision = revision};
  op.state.mode = mvcc::AttachMode::kFollowing;
  return op;
}

Loader::Loader(Context& context, Calls& calls, const mvcc::Store& store, const Limits& limits,
               Snapshot::Ptr snapshot)
    : context_(context),
      calls_(calls),
      store_(store),
      limits_(limits),
      snapshot_(std::move(snapshot)) {
  const Replica& replica = context_.replica;
  const mvcc::Attachment& state = replica.state;
  const mvcc::RowId after = std::max(mvcc::RowId{replica.revision, UINT32_MAX},
                                     mvcc::RowId{state.staged_revision, state.staged_sub});
  if (snapshot_->compaction() <= replica.revision) {
    ReadRows(after);
    return;
  }
  const auto deleted = std::make_shared<StatusOr<std::vector<std::string>>>();
  calls_.Run(
      [deleted, snapshot = snapshot_, &store = store_] { *deleted = snapshot->DeletedKeys(store); },
      [this, deleted, after] {
        if (!deleted->ok()) return calls_.Fail(api::Method::kSnapshot, deleted->status());
        erase_ = *std::move(*deleted);
        ReadRows(after);
      });
}

void Loader::ReadRows(mvcc::RowId after) {
  rows_.reset();
  const auto rows = std::make_shared<StatusOr<std::vector<mvcc::MirrorRow>>>();
  calls_.Run([rows, snapshot = snapshot_, after,
              bytes = limits_.entry_bytes] { *rows = snapshot->RowsAfter(after, bytes); },
             [this, rows] {
               if (!rows->ok()) return calls_.Fail(api::Method::kSnapshot, rows->status());
               rows_ = *std::move(*rows);
             });
}

bool Loader::Step(Proposer& log) {
  if (ended_ || !rows_) return ended_;
  const Replica& replica = context_.replica;
  mvcc::AttachOp op = StagingOp(replica);
  if (snapshot_->compaction() > replica.revision) {
    op.state.staged_compaction = std::max(op.state.staged_compaction, snapshot_->compaction());
  }
  if (!erase_.empty()) {
    for (std::size_t bytes = 0; !erase_.empty() && bytes < limits_.entry_bytes; erase_.pop_back()) {
      bytes += sizeof(mvcc::MirrorRow) + op.erase.emplace_back(std::move(erase_.back())).size();
    }
  } else if (!rows_->empty()) {
    op.rows = *std::move(rows_);
    const mvcc::MirrorRow& last = op.rows.back();
    activity_ = fmt::format("loading revision {} of {}", last.revision, snapshot_->revision());
    ReadRows({last.revision, last.sub});
  } else if (op.state == replica.state) {
    op = EndOfLoad(replica, snapshot_->revision());
    ended_ = true;
  }
  log.Propose(std::move(op));
  return false;
}

}  // namespace coppice::attach
