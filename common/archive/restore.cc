#include "common/archive/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "common/base/mutant.h"

namespace coppice::archive {
namespace {

// Returns the error unless it is damage, which it adds to `damage`.
Status Collect(const Status& status, std::vector<Status>& damage) {
  if (!IsDamage(status)) return status;
  if (std::ranges::count(damage, status) == 0) damage.push_back(status);
  return OkStatus();
}

// Whether other objects of the same target are likely to fail too.
bool IsOutage(const Status& status) {
  return absl::IsUnavailable(status) || absl::IsResourceExhausted(status);
}

// Best first. A base at the goal's revision comes last, because it may have later changes to
// leases and users.
std::vector<Name> BasesFor(const History& history, const Goal& goal) {
  std::vector<Name> bases;
  for (const Chain& chain : history.chains) {
    std::ranges::copy_if(chain.bases, std::back_inserter(bases),
                         [&goal](const Name& base) { return goal.MayStartAt(base); });
  }
  std::ranges::sort(bases, std::greater(), [&goal](const Name& base) {
    const bool late = base.revision == goal.revision;
    const auto index = static_cast<std::int64_t>(base.last.value());
    return std::pair(!late, late ? -index : index);
  });
  return bases;
}

// Attempts tries one base after another, for one goal.
class Attempts {
 public:
  Attempts(const Workspace& workspace, const History& history, const Goal& goal)
      : workspace_(workspace), goal_(goal), bases_(BasesFor(history, goal)) {
    for (const Chain& chain : history.chains) doubts_.Add(chain.newest.doubts);
  }

  StatusOr<Restoration> Run() {
    for (const Name& base : bases_) {
      if (exhausted_.contains(base.chain) && base.revision != goal_.revision) continue;
      const Status failed = Collect(Try(base), out_.damage);
      if (!refusal_.ok()) return refusal_;
      if (out_.replay != nullptr) return std::move(out_);
      if (!failed.ok()) out_.unreadable.push_back(failed);
      if (IsOutage(failed)) exhausted_.insert(base.chain);
    }
    if (!out_.unreadable.empty()) return out_.unreadable.front();
    return std::move(out_);
  }

 private:
  Status Try(const Name& base) {
    COPPICE_ASSIGN_OR_RETURN(const Route route, FindRoute(workspace_.target, base, goal_));
    if (!goal_.IsReachedBy(route.reach()) && !COPPICE_MUTANT(kExportPastEnd)) {
      EndAt(route.reach());
      // A base without a stamp may follow the time, and then an earlier one reaches it.
      if (goal_.time != 0 && StampedTimeOf(route.reach()) == 0 && route.segments.empty()) {
        exhausted_.erase(base.chain);
      }
      return route.hole;
    }
    COPPICE_ASSIGN_OR_RETURN(std::unique_ptr<Replay> replay, Replay::Open(workspace_, base));
    if (const Status ran = replay->Run(route.segments, goal_); !ran.ok()) {
      EndAt(replay->reached());
      return ran;
    }
    if (goal_.time != 0) return Judge(std::move(replay));
    out_.replay = std::move(replay);
    return OkStatus();
  }

  // The names have only suggested that the replay is at the time.
  Status Judge(std::unique_ptr<Replay> replay) {
    COPPICE_ASSIGN_OR_RETURN(auto position, replay->Locate(goal_.time, doubts_));
    if (!position) return OkStatus();
    if (!goal_.inexact && position->stamp_max > goal_.time) {
      COPPICE_RETURN_IF_ERROR(Widen(*position, replay->base().name));
    }
    if (position->kind == mvcc::TimePosition::Kind::kFinal || goal_.inexact) {
      out_.revision_min = position->revision;
      out_.replay = std::move(replay);
    } else if (position->kind == mvcc::TimePosition::Kind::kOpen) {
      EndAt(replay->reached());
    } else {
      refusal_ = MakeStatus(StatusCode::kFailedPrecondition, mvcc::WhyUnknown(*position));
    }
    return OkStatus();
  }

  // Extends the range to the writes that the replay has not reached. If there are none, its one
  // revision is the answer, unless the log ends before it proves that.
  Status Widen(mvcc::TimePosition& position, const Name& base) {
    COPPICE_ASSIGN_OR_RETURN(const Route route,
                             FindRoute(workspace_.target, base, {.time = position.stamp_max}));
    position.revision_max = route.end().revision;
    if (position.revision_max != position.revision) return OkStatus();
    const bool proved = position.passed || StampedTimeOf(route.reach()) > position.stamp_max;
    position.kind = proved ? mvcc::TimePosition::Kind::kFinal : mvcc::TimePosition::Kind::kOpen;
    return OkStatus();
  }

  // An earlier base of that chain would get no further.
  void EndAt(const Name& end) {
    exhausted_.insert(end.chain);
    if (!out_.furthest || end.last > out_.furthest->last) out_.furthest = end;
  }

  const Workspace& workspace_;
  const Goal goal_;
  const std::vector<Name> bases_;
  mvcc::ClockDoubts doubts_;
  std::set<std::string> exhausted_;  // chains
  Status refusal_;                   // which no other base would change
  Restoration out_;
};

// A compaction since the base may have removed what its hash covers.
Status CompareHash(Replay& replay, const Header& base, std::string_view what, Verification& out) {
  if (!base.hash || replay.mark().applied < base.name.last) return OkStatus();
  mvcc::HistoryHash found;
  const mvcc::Error error = replay.store().HashKv(
      {.revision = base.name.revision, .compacted = base.hash->compact_revision}, nullptr, found);
  if (error == mvcc::Error::kCompacted || found.compact_revision > base.hash->compact_revision) {
    return OkStatus();
  }
  if (error != mvcc::Error::kNone || found.hash != base.hash->hash) {
    return Damaged(base.name, fmt::format("the hash of {} differs from the learner's", what));
  }
  ++out.hashes;
  return OkStatus();
}

Status VerifyFrom(const Workspace& workspace, const Chain& chain, std::size_t base,
                  Verification& out) {
  COPPICE_ASSIGN_OR_RETURN(const auto replay, Replay::Open(workspace, chain.bases[base]));
  COPPICE_RETURN_IF_ERROR(CompareHash(*replay, replay->base(), "its files", out));
  ++out.bases;
  COPPICE_ASSIGN_OR_RETURN(const Route route,
                           FindRoute(workspace.target, chain.bases[base], NextBaseOf(chain, base)));
  COPPICE_RETURN_IF_ERROR(replay->Run(route.segments, {}));
  out.segments += route.segments.size();
  if (!route.hole.ok() || base + 1 == chain.bases.size()) return route.hole;
  // The next base's own turn reports why it cannot be read.
  const StatusOr<Object> next = ReadObject(workspace.target, chain.bases[base + 1]);
  if (!next.ok()) return OkStatus();
  return CompareHash(*replay, next->header, "the log replayed up to it", out);
}

}  // namespace

bool Spans(const History& history, const Goal& goal) {
  return std::ranges::any_of(history.chains, [&goal](const Chain& chain) {
    const bool begun = goal.time != 0 ? chain.first_stamp != 0 && chain.first_stamp <= goal.time
                                      : goal.MayStartAt(chain.bases.front());
    return begun && (goal.IsReachedBy(chain.end) || goal.IsReachedBy(chain.bases.back()));
  });
}

StatusOr<Restoration> Restore(const Workspace& workspace, const History& history, Goal goal) {
  if (goal.time == 0 && goal.revision == 0) {
    COPPICE_ASSIGN_OR_RETURN(const auto logs, FindLogsWithoutBase(workspace.target));
    for (const BaselessLog& log : logs) {
      if (log.Continues(history)) {
        return Restoration{.damage = {log.Damage()}, .furthest = EndOf(history)};
      }
    }
    goal.index = EndOf(history).last;
  }
  return Attempts(workspace, history, goal).Run();
}

Status Verify(const Workspace& workspace, const Chain& chain, Verification& out) {
  Status unreadable;
  for (std::size_t base = 0; base < chain.bases.size(); ++base) {
    const Status verified = VerifyFrom(workspace, chain, base, out);
    if (verified.ok()) continue;
    if (IsOutage(verified)) return verified;
    COPPICE_ASSIGN_OR_RETURN(const bool pruned, IsPruned(workspace.target, chain.bases[base]));
    if (!pruned) unreadable.Update(Collect(verified, out.damage));
  }
  return unreadable;
}

}  // namespace coppice::archive
