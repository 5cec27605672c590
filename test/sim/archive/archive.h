#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/archive/restore.h"
#include "common/base/rng.h"
#include "common/io/testing/memory_disk.h"
#include "learner/archive/options.h"
#include "test/sim/coverage.h"
#include "test/sim/plan.h"

namespace coppice::sim {

// SimArchive is the archive of a run's first two learners, on a disk of its own. Until it is
// healed, it fails calls, loses replies and has outages. It outlives the machines. Thread: the
// world's.
class SimArchive {
 public:
  SimArchive(const Plan& plan, Coverage& coverage, bool prunes);
  ~SimArchive();

  // For the learner with that number, from 0. Without a target if it does not archive.
  learner::ArchiveOptions OptionsFor(std::size_t learner);
  void Heal();

  // The rest meets no faults.
  std::vector<archive::History> Histories();
  // Its replay is null if the goal cannot be restored, and must be gone by the next call. No run
  // damages an object, so damage is an error.
  StatusOr<archive::Restoration> Export(const archive::History& history, const archive::Goal& goal);
  Status Verify(const archive::History& history);
  Rng& rng() { return rng_; }

 private:
  class FaultyTarget;

  Coverage& coverage_;
  Rng rng_;
  io::MemoryDisk disk_;
  const std::unique_ptr<archive::Target> target_;
  const std::shared_ptr<FaultyTarget> faulty_;
  const archive::Workspace workspace_;
  learner::ArchiveOptions options_;
};

}  // namespace coppice::sim
