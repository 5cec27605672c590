#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/archive/object.h"
#include "common/archive/target.h"

// What an archive has. These functions block, and read little more than names. Thread: any.
namespace coppice::archive {

// Chain is one learner's record of a stretch of the log.
struct Chain {
  std::vector<Name> bases;  // oldest first; never empty
  Name end;                 // its last segment, or its last base if none follows
  Header newest{};          // of its last object that could be read; without a cluster ID if none
};

// History has the chains of one cluster's log. A cluster that is restored, forced, rolled back or
// recreated has a new one (ADR 0052).
struct History {
  std::string id;
  std::vector<Chain> chains{};  // in the order in which they began
};

// Returns the histories in the order in which they began. With a LearnerFolder, it reads only that
// learner's chains.
StatusOr<std::vector<History>> ReadHistories(Target& target, std::string_view learner = {});

// Returns the last segment with entries of each chain that has no base, and so is in no History.
// That proves no damage: its base may be unfinished, or retention may be deleting the chain.
StatusOr<std::vector<Name>> FindLogsWithoutBase(Target& target);

// Goal says how far to follow the log. At most one member is set; none means to its end.
struct Goal {
  Micros time = 0;        // through the last write at or before this time
  Revision revision = 0;  // through the entry that made this revision
  Index index{};

  bool MayStartAt(const Name& base) const;
  // Whether a chain that ends with this base or segment has all that is needed.
  bool IsReachedBy(const Name& name) const;
};

// The time through which a chain that ends with this base or segment can be restored.
inline Micros EndTimeOf(const Name& name) {
  return name.kind == Kind::kBase ? name.time : name.through;
}

// Route has the objects that lead from a base towards a goal.
struct Route {
  Name base;
  std::vector<Name> segments{};
  Status hole{};  // names the missing segment, if the route ends at one

  const Name& end() const { return segments.empty() ? base : segments.back(); }
};
StatusOr<Route> FindRoute(Target& target, const Name& base, const Goal& goal);
// The goal of a route from chain.bases[base]: the next base, or else the chain's end.
Goal NextBaseOf(const Chain& chain, std::size_t base);

// Stretch is a period in which any moment can be restored.
struct Stretch {
  Name first;  // a base
  Name last;
  std::string why_after_gap{};  // empty if unknown
};
struct Coverage {
  std::vector<Stretch> stretches;  // ascending, with a gap between each two
  std::vector<Status> missing;     // objects, whether or not another learner has a copy
};
// Lists all names of the history.
StatusOr<Coverage> ReadCoverage(Target& target, const History& history);

}  // namespace coppice::archive
