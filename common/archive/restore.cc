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

void NoteReached(const Name& name, Restoration& out) {
  if (!out.furthest || EndTimeOf(name) > EndTimeOf(*out.furthest)) out.furthest = name;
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

// Returns true if an earlier base of the same chain may do better.
StatusOr<bool> RestoreFrom(const Workspace& workspace, const Name& base, const Goal& goal,
                           Restoration& out) {
  COPPICE_ASSIGN_OR_RETURN(const Route route, FindRoute(workspace.target, base, goal));
  if (!goal.IsReachedBy(route.end()) && !COPPICE_MUTANT(kExportPastEnd)) {
    NoteReached(route.end(), out);
    COPPICE_RETURN_IF_ERROR(Collect(route.hole, out.damage));
    return false;
  }
  StatusOr<std::unique_ptr<Replay>> replay = Replay::Open(workspace, base);
  COPPICE_RETURN_IF_ERROR(Collect(replay.status(), out.damage));
  if (!replay.ok()) return true;
  const Status ran = (*replay)->Run(route.segments, goal);
  COPPICE_RETURN_IF_ERROR(Collect(ran, out.damage));
  NoteReached((*replay)->reached(), out);
  if (ran.ok()) out.replay = *std::move(replay);
  return false;
}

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
  COPPICE_ASSIGN_OR_RETURN(const Object next, ReadObject(workspace.target, chain.bases[base + 1]));
  return CompareHash(*replay, next.header, "the log replayed up to it", out);
}

}  // namespace

bool Spans(const History& history, const Goal& goal) {
  return std::ranges::any_of(history.chains, [&goal](const Chain& chain) {
    return goal.MayStartAt(chain.bases.front()) &&
           (goal.IsReachedBy(chain.end) || goal.IsReachedBy(chain.bases.back()));
  });
}

StatusOr<Restoration> Restore(const Workspace& workspace, const History& history, Goal goal) {
  if (goal.time == 0 && goal.revision == 0) {
    for (const Chain& chain : history.chains) goal.index = std::max(goal.index, chain.end.last);
  }
  Restoration out;
  std::set<std::string> exhausted;
  for (const Name& base : BasesFor(history, goal)) {
    if (exhausted.contains(base.chain) && base.revision != goal.revision) continue;
    COPPICE_ASSIGN_OR_RETURN(const bool try_earlier, RestoreFrom(workspace, base, goal, out));
    if (out.replay != nullptr) break;
    if (!try_earlier) exhausted.insert(base.chain);
  }
  return out;
}

Status Verify(const Workspace& workspace, const Chain& chain, Verification& out) {
  for (std::size_t base = 0; base < chain.bases.size(); ++base) {
    COPPICE_RETURN_IF_ERROR(Collect(VerifyFrom(workspace, chain, base, out), out.damage));
  }
  return OkStatus();
}

}  // namespace coppice::archive
