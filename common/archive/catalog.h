#pragma once

#include <string>
#include <string_view>
#include <utility>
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
  Status unreadable{};      // why none could be read
  Micros first_stamp = 0;   // of its first base, or else of the first segment that has one
};

// History has the chains of one cluster's log. A cluster that is restored, forced, rolled back or
// recreated has a new one (ADR 0052).
struct History {
  std::string id;
  std::vector<Chain> chains{};  // in the order in which they began

  // False for the chains that could not be read, whose real history is unknown.
  bool identified() const { return chains.front().unreadable.ok(); }
};
// Its earliest base, and its latest object, in the order of the log.
const Name& BeginOf(const History& history);
Name EndOf(const History& history);

// Returns the histories in the order in which they began. With a LearnerFolder, it reads only that
// learner's chains.
StatusOr<std::vector<History>> ReadHistories(Target& target, std::string_view learner = {});

// Whether the base is gone by now. Retention deletes a base before its parts and its log, so their
// absence is then no damage.
StatusOr<bool> IsPruned(Target& target, const Name& base);

// BaselessLog is a chain with entries but no base, which is therefore in no History.
struct BaselessLog {
  Name end;         // its last segment
  Header newest{};  // has_base is false if its first base is unfinished, or if that is unknown

  // Whether it has lost its base, and continues the history beyond that one's end. Retention leaves
  // only earlier logs without a base.
  bool Continues(const History& history) const;
  // Whether it has lost its base, and has later stamps than all of these, of which it is no part.
  bool Succeeds(const std::vector<History>& histories) const;
  Status Damage() const;
};
StatusOr<std::vector<BaselessLog>> FindLogsWithoutBase(Target& target);

// Goal says how far to follow the log. At most one member is set; none means to its end.
struct Goal {
  Micros time = 0;        // through the last write at or before this time
  Revision revision = 0;  // through the entry that made this revision
  Index index{};
  // With a time: if its revision is unknown, stop where the stamps say instead of failing.
  bool inexact = false;

  bool MayStartAt(const Name& base) const;
  // Whether a chain that ends with this base or segment has all that is needed.
  bool IsReachedBy(const Name& name) const;
};

// The time to show for a chain that ends with this base or segment. Without a stamp it is the
// learner's, by which nothing can be exported.
inline Micros EndTimeOf(const Name& name) {
  return name.time != 0 ? name.time : name.through;
}
// The times to show for a period from a base to `last`. The second is never the earlier.
std::pair<Micros, Micros> PeriodOf(const Name& base, const Name& last);
// Returns where a chain ends that has reached `end` and goes on with `segment`. A segment knows
// only the stamps since its chain began, so the result may have the time of `end`.
Name Extend(const Name& end, const Name& segment);

// Route has the objects that lead from a base towards a goal.
struct Route {
  Name base;
  std::vector<Name> segments{};
  Status hole{};  // names the missing segment, if the route ends at one

  const Name& end() const { return segments.empty() ? base : segments.back(); }
  Name reach() const { return segments.empty() ? base : Extend(base, segments.back()); }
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
// Lists all names of the history, once.
StatusOr<Coverage> ReadCoverage(Target& target, const History& history);

}  // namespace coppice::archive
