#include "common/node/reads/read_executor.h"

#include "common/api/errors.h"
#include "common/trace/active_span.h"

namespace coppice::node {
namespace {

// In the steps of mvcc::Effort.
constexpr std::int64_t kReplySteps = 20;    // to send a response
constexpr std::int64_t kOneKeySteps = 100;  // to find a key, and copy a value of up to some 80 KiB
constexpr std::int64_t kDiskValueSteps = 40;  // to read a value that may not be in memory

}  // namespace

void ReadExecutor::Add(PendingReadPtr read) {
  if (backlog_.empty() && !budget_.Exhausted()) return Serve(std::move(read));
  // A later view meets the read's consistency too, because it has all that this one has.
  backlog_.push_back(std::move(read));
  if (!backlog_posted_) ServeBacklogNextTurn();
}

void ReadExecutor::ServeBacklogNextTurn() {
  backlog_posted_ = true;
  loop_.Post([this] {
    backlog_posted_ = false;
    while (!backlog_.empty() && !budget_.Exhausted()) {
      PendingReadPtr read = std::move(backlog_.front());
      backlog_.pop_front();
      Serve(std::move(read));
    }
    if (!backlog_.empty()) ServeBacklogNextTurn();
  });
}

void ReadExecutor::Serve(PendingReadPtr read) {
  if (!read->replier->IsAwaited()) return budget_.Spend(1);
  loop_.Doing(read->activity);
  budget_.Spend(kReplySteps);
  const mvcc::ReadView& view = source_.View();
  if (!guard_.Permit(read, view)) return;
  if (read->range() != nullptr) return ServeRange(std::move(read), view);
  if (read->txn() != nullptr) return ServeTxn(std::move(read), view);
  const api::Served served = source_.ServedFrom(view, *read);
  std::get<Question>(read->body)(view, std::move(read->replier), served);
}

void ReadExecutor::ServeRange(PendingReadPtr read, const mvcc::ReadView& view) {
  if (read->span) read->span->BeginPhase("range");
  const mvcc::RangeOp& op = *read->range();
  if (op.count_only || op.range.SingleKey()) return ServeSmallRange(std::move(read), view);
  const mvcc::RangeCost cost = source_.store.Estimate(view, op);
  read->keys = cost.keys;
  const bool large = cost.bytes > tuning_.read_part_bytes;
  if (large && cost.plain) return StreamRange(std::move(read), view);
  if (cost.keys <= tuning_.read_steps && (!large || op.keys_only)) {
    return ServeSmallRange(std::move(read), view);
  }
  const std::int64_t key_steps = cost.keys * (view.all_values ? 1 : kDiskValueSteps);
  workers_.Add(std::move(read), key_steps + static_cast<std::int64_t>(cost.bytes / 1024));
}

void ReadExecutor::ServeSmallRange(PendingReadPtr read, const mvcc::ReadView& view) {
  const mvcc::RangeOp& op = *read->range();
  // The first try of one key stops before it copies a large value, in case the client's connection
  // has no capacity for it.
  const bool probes = op.range.SingleKey() && tuning_.read_steps > kOneKeySteps;
  mvcc::Error error = TryRange(view, op, probes ? kOneKeySteps : tuning_.read_steps);
  if (probes && effort_.over()) {
    if (effort_.bytes() > 0 && read->replier->Postpone(effort_.bytes())) return;
    error = TryRange(view, op, tuning_.read_steps);
  }
  if (error != mvcc::Error::kNone) return read->replier->Fail(api::ToStatus(error));
  if (effort_.over()) return workers_.Add(std::move(read), tuning_.read_steps);
  const api::RangeResponse response(source_.HeaderOf(view), result_.kvs, result_.more,
                                    result_.count);
  read->replier->Ok(response.pieces(), source_.ServedFrom(view, *read));
}

mvcc::Error ReadExecutor::TryRange(const mvcc::ReadView& view, const mvcc::RangeOp& op,
                                   std::int64_t steps) {
  result_.kvs.clear();
  effort_.Reset(steps);
  const mvcc::Error error = source_.store.Range(view, op, result_, &effort_);
  budget_.Spend(steps - effort_.left());
  return error;
}

// The response outlives the turn, so it needs a pinned view, which may be newer than `view`.
void ReadExecutor::StreamRange(PendingReadPtr read, const mvcc::ReadView& view) {
  const mvcc::RangeOp& op = *read->range();
  const mvcc::ViewPtr pinned = source_.Pin();
  if (pinned.get() != &view && !source_.store.Estimate(*pinned, op).plain) {
    const std::int64_t steps = read->keys;
    return workers_.Add(std::move(read), steps);
  }
  if (!guard_.Permit(read, *pinned)) return budget_.Spend(kReplySteps);
  workers_.SendInParts(*read, source_.HeaderOf(*pinned),
                       {.cursor = source_.store.NewCursor(pinned, op, nullptr),
                        .served = source_.ServedFrom(*pinned, *read),
                        .beside = !pinned->all_values});
}

void ReadExecutor::ServeTxn(PendingReadPtr read, const mvcc::ReadView& view) {
  if (read->span) read->span->BeginPhase("txn");
  mvcc::TxnResult result;
  effort_.Reset(tuning_.read_steps);
  const mvcc::Error error = source_.store.ReadTxn(view, *read->txn(), result, &effort_);
  budget_.Spend(tuning_.read_steps - effort_.left());
  if (effort_.over()) return workers_.Add(std::move(read), tuning_.read_steps);
  if (error != mvcc::Error::kNone) return read->replier->Fail(api::ToStatus(error));
  std::string bytes;
  if (!api::EncodeTxn(source_.HeaderOf(view), result, bytes)) {
    return read->replier->Fail(api::TooLargeToSend());
  }
  const std::string_view piece = bytes;
  read->replier->Ok({&piece, 1}, source_.ServedFrom(view, *read));
}

}  // namespace coppice::node
