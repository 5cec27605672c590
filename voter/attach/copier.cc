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

}  // namespace

Copier::Copier(const Environment& environment)
    : context_(environment.context),
      connection_(environment.connection),
      calls_(environment.calls),
      barrier_(environment.barrier),
      store_(environment.store),
      limits_(environment.limits),
      live_(context_, calls_, limits_.spool_bytes, {}) {}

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
    loads_ = true;
    ++context_.loads;
  } else if (gap > 0) {
    gap_.emplace(context_, calls_, limits_.spool_bytes, Feed::Span{replica.revision + 1, gap_end_});
  }
  if (loads_ || !connection_.continuous) Download();
}

void Copier::Download() {
  download_ = Snapshot::Fetch(calls_, activity_, [this](const StatusOr<Snapshot::Ptr>& fetched) {
    if (download_ == 0) return;
    if (!fetched.ok()) return calls_.Fail(api::Method::kSnapshot, fetched.status());
    const mvcc::Attachment& state = context_.replica.state;
    const Revision revision = (*fetched)->revision();
    if (revision < std::max({gap_end_, state.staged_revision, state.staged_compaction})) {
      return calls_.Fail("its snapshot is older than what it has sent before");
    }
    COPPICE_LOG(kInfo, "attach: downloaded and verified the snapshot of revision {}", revision);
    snapshot_ = *fetched;
  });
}

// Returns whether the store may change. Rows that an earlier session has staged cannot be read, so
// a second comparison follows the end of their load.
bool Copier::Compare() {
  const Replica& replica = context_.replica;
  if (comparing_) return false;
  if (connection_.continuous || (loads_ && compared_ == replica.revision) || loader_) return true;
  if (snapshot_ == nullptr) return false;
  comparing_ = true;
  activity_ = "comparing the copy with etcd's snapshot";
  const auto found = std::make_shared<StatusOr<std::string>>();
  const auto compare = [found, snapshot = snapshot_, &store = store_, last = replica.revision,
                        first = replica.compaction] {
    *found = snapshot->CompareHistory(store, first, last);
  };
  calls_.Run(compare, [this, found, &replica] {
    if (!found->ok()) {
      return calls_.Fail(
          fmt::format("the copy could not be compared with it: {}", MessageOf(found->status())));
    }
    if (!(*found)->empty()) return calls_.Diverge(**found);
    comparing_ = false;
    compared_ = replica.revision;
    if (replica.state.staged_revision != 0 || replica.state.staged_compaction != 0) return;
    connection_.continuous = true;
    if (compared_ == 1) return;
    COPPICE_LOG(kInfo, "attach: the copy equals etcd through revision {}", compared_);
  });
  return false;
}

// Returns whether the snapshot has done its part. One that was only to be compared is not needed
// once another member has made the connection continuous.
bool Copier::Load(Proposer& log) {
  if (loads_) {
    if (snapshot_ == nullptr) return false;
    if (!loader_) loader_.emplace(context_, calls_, store_, limits_, snapshot_);
    if (!loader_->Step(log)) return false;
    loader_.reset();
    loads_ = false;
    if (!Compare()) return false;
  }
  if (!activity_.empty()) {
    if (snapshot_ == nullptr) calls_.Cancel(std::exchange(download_, 0));
    snapshot_ = nullptr;
    activity_.clear();
  }
  return true;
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
  if (!began_ || !calls_.failure().empty() || !Compare()) return;
  if (!may_copy) {
    // A compaction may end the shortage of memory that has paused the copy.
    mvcc::MirrorOp op;
    op.compaction = CompactionDue(context_.replica.revision);
    const bool loading = loads_ || context_.replica.mode() == mvcc::AttachMode::kLoading;
    if (op.compaction != 0 && !loading) log.Propose(std::move(op));
    return;
  }
  if (!Load(log)) return;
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
