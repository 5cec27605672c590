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

bool SnapshotPlanner::Step(Time now, const Input& input, const Log& log, CatchUp& catch_up) {
  using Reason = CatchUp::Reason;
  constexpr Micros kAskInterval = 3 * kSecond;
  std::optional<Index> truncated = input.truncated;
  if (const auto earlier = std::exchange(awaits_sources_, {}); !truncated) truncated = earlier;
  const MemoryPlan memory = memory_.Current();
  const auto want = [&](Reason reason, Index at_least, std::uint64_t kept_free) {
    const SnapshotRoom room{
        .index_bytes = memory.store_bytes - std::min(kept_free, memory.store_bytes - 1),
        .disk_bytes = reason == Reason::kDisk ? machine_.store().DiskBytes() / 4 * 3 : 0};
    const std::vector<api::Url>* const sources =
        finder_->Find(machine_.registry(), {log.Own(), log.standing().leader, log.Neighbors()});
    // The source's store may be larger than this one by the whole backlog.
    const std::uint64_t size =
        reason != Reason::kSlow ? 0 : machine_.store().HistoryBytes() + applier_.overflow_bytes();
    if (sources != nullptr) return catch_up.Want(now, *sources, {reason, at_least, room, size});
    awaits_sources_ = truncated;
  };
  const std::uint64_t room_to_grow = memory.client_reserve_bytes + memory.margin_bytes;
  const std::uint64_t room_to_load = memory.client_reserve_bytes / 2;  // as in mvcc::MayLoad
  catch_up.Step(now);
  const int disks_full = catch_up.fetcher().counts().disks_full;
  if (std::exchange(disks_full_, disks_full) != disks_full && MayDiscard()) {
    discards_store_ = truncated || applier_.failing();
  }
  if (discards_store_) return true;
  if (catch_up.busy()) {
    // Commits may be waiting for a follower that declines entries, so it does not pause after a
    // mere refusal. That is common: no source may have applied the latest commits yet.
    if (input.takes_entries || catch_up.fetched_bytes() > 0) ask_at_ = now + kAskInterval;
  } else if (truncated) {
    want(Reason::kTruncated, std::max(*truncated, applier_.given() + 1), room_to_load);
  } else if (now >= ask_at_ && (OutOfMemory() || OutOfDisk()) && !log.standing().leads) {
    // Without room to grow, the node would need the next snapshot at once.
    want(OutOfDisk() ? Reason::kDisk : Reason::kMemory, applier_.applied() + 1, room_to_grow);
  } else if (now >= ask_at_ && input.skip_to > applier_.applied()) {
    skip_may_reopen_ = !input.takes_entries;
    want(Reason::kSlow, input.skip_to,
         skip_may_reopen_ ? room_to_load : room_to_grow + machine_.store().Memory().index);
  }
  const Log::Takes takes = Takes(log, catch_up, truncated.has_value());
  if (takes == Log::Takes::kNever && catch_up.fetched() != nullptr) catch_up.Drop();
  wants_reopen_ = takes != Log::Takes::kNever && catch_up.fetched()->state == nullptr;
  const bool installs = takes == Log::Takes::kNow && (!wants_reopen_ || log.standing().may_reopen);
  // Commits may soon wait for the next skip, so only a failed one is followed by a pause.
  if (installs && catch_up.reason() == Reason::kSlow) ask_at_ = now;
  applier_.Hold(installs);
  return installs && !applier_.lent();
}

void SnapshotPlanner::BeginMove(Log& log, CatchUp& catch_up) const {
  if (KeepsLog(catch_up)) return catch_up.BeginMove(nullptr);
  catch_up.BeginMove([&log, index = catch_up.fetched()->applied] { return log.Discard(index); });
}

Status SnapshotPlanner::MoveAfterStop(const Log& log, CatchUp& catch_up) const {
  if (discards_store_) return catch_up.MoveToEmpty();
  if (catch_up.moving() || Takes(log, catch_up, /*truncated=*/false) != Log::Takes::kNow) {
    return OkStatus();
  }
  return catch_up.Move(KeepsLog(catch_up));
}

Log::Takes SnapshotPlanner::Takes(const Log& log, const CatchUp& catch_up, bool truncated) const {
  using Takes = Log::Takes;
  const StateFetcher::Fetched* const fetched = catch_up.fetched();
  if (fetched == nullptr || fetched->applied <= applier_.applied()) return Takes::kNever;
  const bool skips = catch_up.reason() == CatchUp::Reason::kSlow;
  if (log.standing().leads) return Takes::kNever;
  // While this voter counts for commits, a skip is not worth closing it to load the index.
  if (skips && fetched->state == nullptr && !skip_may_reopen_) return Takes::kNever;
  if (KeepsLog(catch_up))
    return skips || OutOfMemory() || OutOfDisk() ? Takes::kNow : Takes::kNever;
  // The source may have learned of a commit sooner. A log that has the entry soon gives it out,
  // unless the leader has truncated past it: then only a newer snapshot helps.
  const Log::Takes takes = log.TakesState(fetched->applied, fetched->term);
  return skips && !truncated && takes == Takes::kNever ? Takes::kLater : takes;
}

}  // namespace coppice::node
