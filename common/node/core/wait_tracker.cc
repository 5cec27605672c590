#include "common/node/core/wait_tracker.h"

#include <cstddef>

#include "common/node/core/applier.h"

namespace coppice::node {
namespace {

constexpr Micros kWaitsReportedFor = 600 * kMillisecond;  // idle proxies get a report every 500 ms
constexpr std::size_t kWaitsReportedPerPath = 10;

}  // namespace

void WaitTracker::Set(Time now, WaitPath path, WaitStage stage, std::uint64_t progress) {
  Current& current = current_[static_cast<std::size_t>(path)];
  if (stage == current.stage && progress == current.progress) return;
  const std::lock_guard lock(mutex_);
  if (Record(now, path, /*open=*/false) && path == WaitPath::kAll) {
    unblocked_at_.store(now, std::memory_order_relaxed);
  }
  current = {stage, progress, now};
}

void WaitTracker::Observe(Time now, const Log& log, const Applier& applier,
                          const replica::ReadGate& gate) {
  if (gate.AwaitsApply()) {
    Set(now, WaitPath::kReads, applier.caught_up() ? WaitStage::kReplication : WaitStage::kApply);
  } else if (gate.AwaitsRound()) {
    Set(now, WaitPath::kReads, WaitStage::kRound,
        static_cast<std::uint64_t>(gate.last_confirmed()));
  } else {
    Set(now, WaitPath::kReads, WaitStage::kNone);
  }
  const Log::Standing standing = log.standing();
  if (standing.leads && !applier.caught_up()) {
    Set(now, WaitPath::kWrites, WaitStage::kApply);
  } else if (standing.leads && standing.last > standing.commit) {
    Set(now, WaitPath::kWrites, log.AwaitsSync() ? WaitStage::kLogSync : WaitStage::kReplication,
        standing.commit.value());
  } else {
    Set(now, WaitPath::kWrites,
        standing.leader == NodeId() ? WaitStage::kNoLeader : WaitStage::kNone);
  }
}

bool WaitTracker::Record(Time now, WaitPath path, bool open) {
  const Current& current = current_[static_cast<std::size_t>(path)];
  if (current.stage == WaitStage::kNone || now - current.since < Wait::kMin) return false;
  history_.Add({current.stage, path, current.since, now, open});
  return true;
}

void WaitTracker::RecordOpen(Time now) {
  for (const WaitPath path : {WaitPath::kAll, WaitPath::kReads, WaitPath::kWrites}) {
    Record(now, path, /*open=*/true);
  }
}

std::vector<Wait> WaitTracker::Report(Time now) {
  const std::lock_guard lock(mutex_);
  RecordOpen(now);
  std::vector<Wait> waits = history_.Recent(now - kWaitsReportedFor, kWaitsReportedPerPath);
  for (Wait& wait : waits) {
    wait.began -= now;
    wait.ended -= now;
  }
  return waits;
}

load::Delays WaitTracker::Explain(const load::Gaps& pauses, WaitPath path, Time from, Time now) {
  const std::lock_guard lock(mutex_);
  RecordOpen(now);
  load::Delays delays;
  Micros left = now - from;
  history_.Explain(WaitPath::kAll, NodeId(), from, now, left, delays);
  pauses.Explain(NodeId(), from, now, left, delays);
  if (path != WaitPath::kAll) history_.Explain(path, NodeId(), from, now, left, delays);
  return delays;
}

}  // namespace coppice::node
