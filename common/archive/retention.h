#pragma once

#include <cstddef>
#include <string_view>

#include "common/archive/target.h"

namespace coppice::archive {

// Another history counts as running until it has been silent for so long, and for the period.
constexpr Micros kAbandonedAfter = kSecond * 3600 * 24 * 7;

struct Retention {
  Micros now = 0;             // the earlier of the voters' time and the learner's
  Micros period = 0;          // moments of this age or less stay restorable
  std::size_t bases_min = 1;  // whole ones of each history, whatever their age; at least 1
};

struct Pruned {
  std::size_t deleted = 0;
  Status error{};  // the first; another call retries what has failed
};

// Deletes up to `deletes_max` objects that no retained base needs, among those of the learner that
// writes `chain`. It leaves another history alone while that may be running. A base goes before
// what it needs, and an object that cannot be deleted does not stop the others. The learner must
// not be writing a base meanwhile. Blocks.
Pruned Prune(Target& target, std::string_view chain, const Retention& retention,
             std::size_t deletes_max);

}  // namespace coppice::archive
