#include "common/archive/retention.h"

#include <algorithm>
#include <string>

namespace coppice::archive {
namespace {

bool IsNeeded(const Name& name, const std::vector<Name>& retained) {
  return std::ranges::any_of(retained, [&name](const Name& base) {
    if (name.kind == Kind::kBase) return name == base;
    if (name.kind == Kind::kPart) return name == base.Part(name.number);
    return name.chain == base.chain && name.last >= base.last;
  });
}

// Adds to `expired` until it has `count_max`. It skips the rest of a chain's log once that is
// needed.
Status FindExpired(Target& target, const std::string& folder, const std::vector<Name>& retained,
                   Micros cutoff, std::size_t count_max, std::vector<Name>& expired) {
  std::string after;
  for (bool skips = true; skips && expired.size() < count_max;) {
    skips = false;
    COPPICE_RETURN_IF_ERROR(target.List(folder, std::string(after), [&](const Name& name) {
      const bool needed = IsNeeded(name, retained);
      if (!needed && name.through < cutoff) expired.push_back(name);
      skips = needed && name.kind == Kind::kSegment;
      if (skips) after = NameBefore(Kind::kSegment, name.chain, Index(UINT64_MAX));
      return !skips && expired.size() < count_max;
    }));
  }
  return OkStatus();
}

}  // namespace

std::vector<Name> RetainedBases(const std::vector<History>& histories, const Retention& retention) {
  std::vector<Name> retained;
  for (const History& history : histories) {
    std::vector<Name> bases;
    for (const Chain& chain : history.chains) {
      bases.insert(bases.end(), chain.bases.begin(), chain.bases.end());
    }
    std::ranges::sort(bases, {},
                      [](const Name& base) { return std::pair(base.last, base.through); });
    for (std::size_t i = 0; i < bases.size(); ++i) {
      if (bases.size() - i <= retention.bases_min ||
          std::max(bases[i].through, bases[i + 1].through) >= retention.cutoff) {
        retained.push_back(bases[i]);
      }
    }
  }
  return retained;
}

StatusOr<bool> Prune(Target& target, std::string_view learner, const Retention& retention,
                     std::size_t deletes_max) {
  const std::string own = LearnerFolder(learner);
  COPPICE_ASSIGN_OR_RETURN(const std::vector<History> histories, ReadHistories(target, own));
  const std::vector<Name> retained = RetainedBases(histories, retention);
  if (retained.empty()) return false;  // a listing that has gone wrong must delete nothing
  std::vector<Name> expired;
  for (const Kind kind : {Kind::kBase, Kind::kPart, Kind::kSegment}) {
    COPPICE_RETURN_IF_ERROR(
        FindExpired(target, FolderOf(kind, own), retained, retention.cutoff, deletes_max, expired));
  }
  for (const Name& name : expired) COPPICE_RETURN_IF_ERROR(target.Delete(name));
  return expired.size() == deletes_max;
}

}  // namespace coppice::archive
