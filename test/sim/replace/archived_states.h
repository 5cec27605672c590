#pragma once

#include <utility>
#include <vector>

#include "common/base/status.h"
#include "test/sim/archive/archive.h"
#include "test/sim/replace/histories.h"

namespace coppice::sim {

// ArchivedStates checks that an archive keeps a replaced cluster's history apart from the new one.
// Both references outlive it. Thread: the world's.
class ArchivedStates {
 public:
  ArchivedStates(SimArchive& archive, const Histories& histories)
      : archive_(archive), histories_(histories) {}

  // Fails if an export has a state that no history had, or if a state that an earlier call has
  // exported can no longer be.
  Status Check();

 private:
  using State = std::pair<Revision, Histories::Keys>;

  // Revision 0 if it cannot be restored.
  StatusOr<State> Export(const archive::History& history, Revision revision);

  SimArchive& archive_;
  const Histories& histories_;
  std::vector<State> exported_;
};

}  // namespace coppice::sim
