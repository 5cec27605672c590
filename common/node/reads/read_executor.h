#pragma once

#include <deque>
#include <string_view>
#include <vector>

#include "common/node/reads/read_workers.h"
#include "common/node/reads/turn_budget.h"

namespace coppice::node {

// ReadExecutor answers reads whose consistency is met, in order and from the latest view. No read
// blocks the event loop (ADR 0016): once the TurnBudget is exhausted the rest wait for the next
// turn, and a read that takes long or needs the disk moves to the ReadWorkers. A read whose client
// is gone is dropped. Thread: its I/O loop's.
class ReadExecutor {
 public:
  ReadExecutor(io::Loop& loop, const Tuning& tuning, const ReadSource& source,
               const ReadGuard& guard, ReadWorkers& workers)
      : loop_(loop), tuning_(tuning), source_(source), guard_(guard), workers_(workers) {}

  // Prefetch loads the keys of the reads announced with Expect into the CPU's cache, all at once.
  void Expect(const PendingRead& read) {
    const mvcc::RangeOp* const op = read.range();
    if (op != nullptr && op->range.SingleKey()) expected_keys_.push_back(op->range.begin);
  }
  void Prefetch(const mvcc::ReadView& view) {
    source_.store.Warm(view, expected_keys_);
    expected_keys_.clear();
  }

  void Add(PendingReadPtr read);
  bool idle() const { return backlog_.empty(); }

 private:
  void ServeBacklogNextTurn();
  void Serve(PendingReadPtr read);
  void ServeRange(PendingReadPtr read, const mvcc::ReadView& view);
  void ServeSmallRange(PendingReadPtr read, const mvcc::ReadView& view);
  void StreamRange(PendingReadPtr read, const mvcc::ReadView& view);
  void ServeTxn(PendingReadPtr read, const mvcc::ReadView& view);
  // Reads into result_, unless that takes more than `steps`: then effort_ is over.
  mvcc::Error TryRange(const mvcc::ReadView& view, const mvcc::RangeOp& op, std::int64_t steps);

  io::Loop& loop_;
  const Tuning& tuning_;
  const ReadSource& source_;
  const ReadGuard& guard_;
  ReadWorkers& workers_;
  TurnBudget budget_{loop_, tuning_};
  std::deque<PendingReadPtr> backlog_;
  bool backlog_posted_ = false;

  // Reused, so that a steady read allocates nothing.
  std::vector<std::string_view> expected_keys_;
  mvcc::RangeResult result_;
  mvcc::Effort effort_{0};
};

}  // namespace coppice::node
