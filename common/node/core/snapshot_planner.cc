#include "common/node/core/snapshot_planner.h"

#include <algorithm>
#include <utility>

#include "common/node/core/source_finder.h"

namespace coppice::node {

bool SnapshotPlanner::OutOfMemory() const {
  return applier_.failing() && !machine_.store().MemoryShortage().empty();
}

bool SnapshotPlanner::OutOfDisk() const {
  return applier_.out_of_space() && !OutOfMemory() && MayDiscard();
}

bool SnapshotPlanner::MayDiscard() const {
  constexpr std::uint64_t kGainMin = 16U << 20;
  return learner_ && machine_.store().DiskBytes() >= kGainMin;
}

const char* SnapshotPlanner::WhyReopen(const CatchUp& catch_up) const {
  if (discards_store_) {
    return "the snapshot does not fit on the disk beside the outdated store: this learner closes "
           "its connections, removes the store and catches up again";
  }
  if (catch_up.fetched()->state != nullptr) return nullptr;
  return "the snapshot's index does not fit in memory beside the current one: this node "
         "closes its connections, frees the old index and loads the snapshot";
}

bool SnapshotPlanner::Step(Time now, std::optional<Index> truncated, const Log& log,
                           CatchUp& catch_up) {
  constexpr Micros kAskInterval = 3 * kSecond;
  if (const auto earlier = std::exchange(awaits_sources_, {}); !truncated) truncated = earlier;
  const MemoryPlan memory = memory_.Current();
  const auto want = [&](Index at_least, std::uint64_t kept_free, bool strict) {
    const std::uint64_t room = memory.store_bytes - std::min(kept_free, memory.store_bytes - 1);
    const std::uint64_t disk = strict && OutOfDisk() ? machine_.store().DiskBytes() / 4 * 3 : 0;
    const std::vector<api::Url>* const sources =
        finder_->Find(machine_.registry(), {log.Own(), log.standing().leader, log.Neighbors()});
    if (sources != nullptr) return catch_up.Want(now, *sources, at_least, {room, strict, disk});
    awaits_sources_ = truncated;
  };
  catch_up.Step(now);
  const int disks_full = catch_up.fetcher().counts().disks_full;
  if (std::exchange(disks_full_, disks_full) != disks_full && MayDiscard()) {
    discards_store_ = truncated || applier_.failing();
  }
  if (discards_store_) return true;
  if (catch_up.busy()) {
    ask_at_ = now + kAskInterval;
  } else if (truncated) {
    // The same bound as mvcc::MayLoad.
    want(std::max(*truncated, applier_.given() + 1), memory.client_reserve_bytes / 2, false);
  } else if (now >= ask_at_ && (OutOfMemory() || OutOfDisk()) && !log.standing().leads) {
    // Without room to grow, the node would need the next snapshot at once.
    want(applier_.applied() + 1, memory.client_reserve_bytes + memory.margin_bytes, true);
  }
  if (catch_up.fetched() == nullptr) return false;
  const Log::Takes takes = Takes(log, catch_up);
  if (takes == Log::Takes::kNever) catch_up.Drop();
  return takes == Log::Takes::kNow && !applier_.lent();
}

void SnapshotPlanner::BeginMove(Log& log, CatchUp& catch_up) const {
  if (KeepsLog(catch_up)) return catch_up.BeginMove(nullptr);
  catch_up.BeginMove([&log, index = catch_up.fetched()->applied] { return log.Discard(index); });
}

Status SnapshotPlanner::MoveAfterStop(const Log& log, CatchUp& catch_up) const {
  if (discards_store_) return catch_up.MoveToEmpty();
  if (catch_up.moving() || Takes(log, catch_up) != Log::Takes::kNow) return OkStatus();
  return catch_up.Move(KeepsLog(catch_up));
}

Log::Takes SnapshotPlanner::Takes(const Log& log, const CatchUp& catch_up) const {
  const StateFetcher::Fetched* const fetched = catch_up.fetched();
  if (fetched == nullptr || fetched->applied <= applier_.applied()) return Log::Takes::kNever;
  if (!KeepsLog(catch_up)) return log.TakesState(fetched->applied, fetched->term);
  return (OutOfMemory() || OutOfDisk()) && !log.standing().leads ? Log::Takes::kNow
                                                                 : Log::Takes::kNever;
}

}  // namespace coppice::node
