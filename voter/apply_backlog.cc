#include "voter/apply_backlog.h"

#include <algorithm>

#include "common/raft/health.h"

namespace coppice::voter {
namespace {

// A batch counts as applied only as a whole, so these limit the error of each measure.
constexpr std::uint64_t kBacklogBatchBytes = 32U << 10;
constexpr int kBacklogBatchesPerTimeout = 40;

}  // namespace

ApplyBacklog::ApplyBacklog(Micros election_timeout)
    : election_timeout_(election_timeout), waits_(raft::DelayStep(election_timeout)) {}

void ApplyBacklog::Committed(Time now, std::span<const EntryPtr> entries) {
  if (batches_.empty() && !entries.empty()) waits_.Began(now);
  const Time merges_from = now - election_timeout_ / kBacklogBatchesPerTimeout;
  for (const EntryPtr& entry : entries) {
    if (batches_.empty() || batches_.back().bytes >= kBacklogBatchBytes ||
        batches_.back().committed_at < merges_from) {
      batches_.push_back({entry->index(), now});
    }
    batches_.back().last = entry->index();
    batches_.back().bytes += entry->record().size();
    committed_bytes_ += entry->record().size();
  }
}

void ApplyBacklog::Applied(Time now, Index index) {
  while (!batches_.empty() && batches_.front().last <= index) {
    const Micros wait = waits_.Age(now);
    if (wait < raft::SlowDelay(election_timeout_) || !RunLasts(now)) run_ = {};
    if (wait >= raft::SlowDelay(election_timeout_)) {
      run_ = {std::min(run_.began, batches_.front().committed_at), now, wait};
    }
    waits_.Ended(now);
    applied_bytes_ += batches_.front().bytes;
    batches_.pop_front();
    if (!batches_.empty()) waits_.Began(batches_.front().committed_at);
  }
}

Micros ApplyBacklog::LastingWait(Time now) const {
  SlowRun run = RunLasts(now) ? run_ : SlowRun();
  if (const Micros wait = waits_.Age(now); wait >= raft::SlowDelay(election_timeout_)) {
    run = {std::min(run.began, batches_.front().committed_at), now, wait};
  }
  return run.ended - 2 * election_timeout_ >= run.began ? run.last_wait : 0;
}

}  // namespace coppice::voter
