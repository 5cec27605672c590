#pragma once

#include <cstddef>
#include <string_view>
#include <vector>

#include "common/archive/catalog.h"
#include "common/archive/target.h"

namespace coppice::archive {

struct Retention {
  Micros cutoff = 0;          // moments from this time on stay restorable
  std::size_t bases_min = 1;  // of each history, whatever their age; at least 1
};

// Returns the bases to keep. One goes once its successor is older than the cutoff too. Pure.
std::vector<Name> RetainedBases(const std::vector<History>& histories, const Retention& retention);

// Deletes up to `deletes_max` of the learner's objects that no retained base needs, and returns
// whether there may be more. A base goes before what it needs. The learner must not be writing a
// base meanwhile. Blocks.
StatusOr<bool> Prune(Target& target, std::string_view learner, const Retention& retention,
                     std::size_t deletes_max);

}  // namespace coppice::archive
