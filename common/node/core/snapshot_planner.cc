#include "common/node/core/snapshot_planner.h"

#include <algorithm>

#include "common/node/core/snapshot_sources.h"

namespace coppice::node {

bool SnapshotPlanner::OutOfMemory() const {
  return applier_.failing() && !machine_.store().MemoryShortage().empty();
}

bool SnapshotPlanner::Step(Time now, std::optional<Index> truncated, const Log& log,
                           CatchUp& catch_up) {
  constexpr Micros kAskInterval = 3 * kSecond;
  const auto want = [&](Index at_least, std::uint64_t kept_free, bool strict) {
    const std::uint64_t room = memory_.store_bytes - std::min(kept_free, memory_.store_bytes - 1);
    catch_up.Want(now,
                  SnapshotSources(machine_.registry().nodes(), log.Own(), log.standing().leader,
                                  log.Neighbors()),
                  at_least, {room, strict});
  };
  catch_up.Step(now);
  if (catch_up.busy()) {
    ask_at_ = now + kAskInterval;
  } else if (truncated) {
    // The same bound as mvcc::MayLoad.
    want(std::max(*truncated, applier_.given() + 1), memory_.client_reserve_bytes / 2, false);
  } else if (now >= ask_at_ && OutOfMemory() && !log.standing().leads) {
    // Without room to grow, the node would need the next snapshot at once.
    want(applier_.applied() + 1, memory_.client_reserve_bytes + memory_.margin_bytes, true);
  }
  if (catch_up.fetched() == nullptr) return false;
  const Log::Takes takes = Takes(log, catch_up);
  if (takes == Log::Takes::kNever) catch_up.Drop();
  return takes == Log::Takes::kNow && !applier_.lent();
}

Log::Takes SnapshotPlanner::Takes(const Log& log, const CatchUp& catch_up) const {
  const StateFetcher::Fetched* const fetched = catch_up.fetched();
  if (fetched == nullptr || fetched->applied <= applier_.applied()) return Log::Takes::kNever;
  if (!KeepsLog(catch_up)) return log.TakesState(fetched->applied, fetched->term);
  return OutOfMemory() && !log.standing().leads ? Log::Takes::kNow : Log::Takes::kNever;
}

}  // namespace coppice::node
