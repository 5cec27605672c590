#include "voter/attach/copier.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <memory>
#include <utility>

#include "common/base/log.h"
#include "common/base/mutant.h"

namespace coppice::attach {
namespace {

constexpr Micros kWatchSilenceMax = 10 * kSecond;
// Watchers read a staged revision from history, which a compaction would take from them. Reads wait
// for that compaction, so it cannot be held for long.
constexpr Micros kCompactionHold = 2 * kSecond;

// A compaction at that revision may have left etcd with only some of its rows.
StatusOr<bool> StoreHasRows(const mvcc::Store& store, const Feed::Spooled& theirs) {
  std::vector<mvcc::EventBatchPtr> batches;
  Revision next = 0;
  const mvcc::Error error =
      store.ScanHistory(theirs.revision, theirs.revision, 1, /*with_prev=*/false, batches, next);
  if (error != mvcc::Error::kNone) return api::ToStatus(error);
  auto wanted = theirs.rows.begin();
  for (const mvcc::EventBatchPtr& batch : batches) {
    for (const mvcc::Event& event : batch->events) {
      if (wanted == theirs.rows.end()) break;
      mvcc::MirrorRow ours = RowOf(*event.record);
      ours.sub = wanted->sub;
      if (ours == *wanted) ++wanted;
    }
  }
  return wanted == theirs.rows.end();
}

}  // namespace

Copier::Copier(Context& context, Calls& calls, const Barrier& barrier, const mvcc::Store& store,
               const Limits& limits)
    : context_(context),
      calls_(calls),
      barrier_(barrier),
      store_(store),
      limits_(limits),
      live_(context, calls, limits.spool_bytes, {}) {}

void Copier::Begin() {
  const Replica& replica = context_.replica;
  const Revision compaction = barrier_.newest().compaction;
  began_ = true;
  gap_end_ = live_.empty() ? live_.received() : live_.front().revision - 1;
  if (gap_end_ < replica.revision) return calls_.Fail("its watch began in the past");
  const Revision gap = gap_end_ - replica.revision;
  if (std::exchange(context_.gap_too_large, false) || gap > limits_.gap_revisions ||
      static_cast<std::uint64_t>(gap) * replica.value_bytes > limits_.spool_bytes ||
      replica.mode() == mvcc::AttachMode::kLoading || compaction > replica.revision) {
    COPPICE_LOG(kInfo, "attach: loading a snapshot of etcd, from revision {} to {} or later",
                replica.revision, gap_end_);
    loader_.emplace(context_, calls_, store_, limits_, gap_end_);
    return;
  }
  if (replica.revision > std::max<Revision>(compaction, 1)) overlap_ = Overlap::kAwaited;
  const Revision first = replica.revision + (overlap_ == Overlap::kNone ? 1 : 0);
  if (first > gap_end_) return;
  gap_.emplace(context_, calls_, limits_.spool_bytes, Feed::Span{first, gap_end_});
}

void Copier::CheckOverlap() {
  overlap_ = Overlap::kComparing;
  const auto theirs = std::make_shared<Feed::Spooled>(gap_->Pop());
  const auto same = std::make_shared<StatusOr<bool>>();
  calls_.Run([same, theirs, &store = store_] { *same = StoreHasRows(store, *theirs); },
             [this, same, revision = theirs->revision] {
               if (!same->ok()) return calls_.Fail(std::string(MessageOf(same->status())));
               if (!**same) {
                 return calls_.Diverge(fmt::format("etcd's revision {} has changed", revision));
               }
               overlap_ = Overlap::kNone;
             });
}

void Copier::CheckSilence() {
  const Feed& feed = gap_ && gap_->open() ? *gap_ : live_;
  const bool behind = feed.open() && (&feed != &live_ || received() < barrier_.newest().revision);
  behind_since_ = behind ? std::min(behind_since_, context_.now) : kNever;
  silent_at_ = behind ? std::max(behind_since_, feed.heard_at()) + kWatchSilenceMax : kNever;
  if (context_.now < silent_at_) return;
  context_.gap_too_large = &feed != &live_;
  calls_.Fail("its watch has stalled");
}

void Copier::Step(Proposer& log, bool may_copy) {
  live_.Step();
  if (gap_) gap_->Step();
  CheckSilence();
  if (!log.idle()) return;
  proposed_since_ = kNever;
  if (hold_ == Hold::kStaged) {
    hold_ = Hold::kHolding;
    calls_.After(kCompactionHold,
                 [this] { hold_ = hold_ == Hold::kHolding ? Hold::kNone : hold_; });
  }
  if (!began_ && received() != 0) Begin();
  if (overlap_ == Overlap::kAwaited && !gap_->empty()) CheckOverlap();
  if (!began_ || overlap_ != Overlap::kNone || !calls_.failure().empty()) return;
  if (!may_copy) {
    // A compaction may end the shortage of memory that has paused the copy.
    mvcc::MirrorOp op;
    op.compaction = CompactionDue(context_.replica.revision);
    const bool loading = loader_ || context_.replica.mode() == mvcc::AttachMode::kLoading;
    if (op.compaction != 0 && !loading) log.Propose(std::move(op));
    return;
  }
  if (loader_ && !loader_->Step(log)) return;
  loader_.reset();
  if (gap_ && !gap_->open() && context_.replica.revision >= gap_end_) gap_.reset();
  Copy(gap_ ? *gap_ : live_, log);
  CheckSilence();
}

void Copier::Copy(Feed& feed, Proposer& log) {
  const Replica& replica = context_.replica;
  while (!feed.empty() && feed.front().revision <= replica.revision) feed.Pop();
  if (feed.empty() && !feed.open()) {
    context_.gap_too_large = &feed != &live_;
    return calls_.Fail("its changes came faster than they were copied");
  }
  mvcc::MirrorOp op;
  Revision reached = replica.revision;
  for (std::size_t bytes = 0; !feed.empty() && bytes < limits_.entry_bytes;) {
    proposed_since_ = std::min(proposed_since_, feed.front().arrived);
    if (feed.front().bytes > limits_.revision_bytes ||
        (COPPICE_MUTANT(kIgnoreGap) && feed.front().revision != reached + 1)) {
      if (op.rows.empty()) return Stage(feed, log);
      break;
    }
    Feed::Spooled next = feed.Pop();
    bytes += next.bytes;
    reached = next.revision;
    std::move(next.rows.begin(), next.rows.end(), std::back_inserter(op.rows));
  }
  op.compaction = CompactionDue(reached);
  if (!op.rows.empty() || op.compaction != 0) log.Propose(std::move(op));
}

// Returns etcd's compaction if the store lacks it and can take it at revision `reached`; else 0.
Revision Copier::CompactionDue(Revision reached) const {
  if (hold_ != Hold::kNone) return 0;
  const Revision compaction = barrier_.newest().compaction;
  return compaction > context_.replica.compaction && compaction <= reached ? compaction : 0;
}

void Copier::Stage(Feed& feed, Proposer& log) {
  std::deque<mvcc::MirrorRow>& rows = feed.front().rows;
  if (rows.empty()) {
    hold_ = Hold::kStaged;
    return log.Propose(EndOfLoad(context_.replica, feed.Pop().revision));
  }
  mvcc::AttachOp op = StagingOp(context_.replica);
  for (std::size_t bytes = 0; !rows.empty() && bytes < limits_.entry_bytes; rows.pop_front()) {
    bytes += op.rows.emplace_back(std::move(rows.front())).bytes();
  }
  log.Propose(std::move(op));
}

Time Copier::waiting_since() const {
  return std::min({proposed_since_, behind_since_, live_.empty() ? kNever : live_.front().arrived});
}

}  // namespace coppice::attach
