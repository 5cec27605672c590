#include "test/sim/archive/archive.h"

#include <utility>

#include "common/archive/targets/directory.h"
#include "common/base/check.h"
#include "common/node/testing/memory_files.h"

namespace coppice::sim {

class SimArchive::FaultyTarget final : public archive::Target {
 public:
  FaultyTarget(archive::Target& target, Coverage& coverage, Rng rng, double chance)
      : target_(target), coverage_(coverage), rng_(rng), chance_(chance) {}

  Status Put(const archive::Name& name, std::string_view bytes) override {
    COPPICE_RETURN_IF_ERROR(Fault());
    const StatusOr<std::string> before = target_.Get(name);
    COPPICE_CHECK(!before.ok() || *before == bytes, "an archive's objects are immutable");
    COPPICE_RETURN_IF_ERROR(target_.Put(name, bytes));
    return Fault();
  }
  StatusOr<std::string> Get(const archive::Name& name) override {
    COPPICE_RETURN_IF_ERROR(Fault());
    return target_.Get(name);
  }
  Status List(const std::string& folder, const std::string& after, const Visit& visit) override {
    COPPICE_RETURN_IF_ERROR(Fault());
    return target_.List(folder, after, visit);
  }
  Status Delete(const archive::Name& name) override {
    COPPICE_RETURN_IF_ERROR(Fault());
    coverage_.Add("archive-objects-pruned");
    COPPICE_RETURN_IF_ERROR(target_.Delete(name));
    return Fault();
  }
  void Heal() {
    chance_ = 0;
    failures_left_ = 0;
  }

 private:
  Status Fault() {
    if (failures_left_ == 0 && rng_.Chance(chance_)) failures_left_ = rng_.Chance(0.1) ? 8 : 1;
    if (failures_left_ == 0) return OkStatus();
    --failures_left_;
    return MakeStatus(StatusCode::kUnavailable, "a planted fault");
  }

  archive::Target& target_;
  Coverage& coverage_;
  Rng rng_;
  double chance_;
  int failures_left_ = 0;
};

SimArchive::SimArchive(const Plan& plan, Coverage& coverage, bool prunes)
    : coverage_(coverage),
      rng_(plan.seed, 0xa4c41fe),
      target_(std::make_unique<archive::DirectoryTarget>(disk_, "archive")),
      faulty_(std::make_shared<FaultyTarget>(*target_, coverage, Rng(plan.seed, 0xa4c4fa1),
                                             rng_.Chance(0.5) ? 0.02 : 0)),
      workspace_{*target_, node::MemoryStorage(disk_), "scratch"} {
  COPPICE_CHECK(disk_.CreateDirectories("archive").ok());
  options_.interval = rng_.Between(50 * kMillisecond, kSecond);
  options_.base_interval = rng_.Between(2 * kSecond, 30 * kSecond);
  options_.spool_bytes = 1U << 20;
  options_.retention = prunes && rng_.Chance(0.5) ? 3 * kSecond : 0;
  options_.bases_min = rng_.Between(1, 3);
  options_.stop_wait = 0;
  options_.part_bytes = 64U << 10;
  if (!plan.archives || !plan.snapshot_files || plan.rocksdb) return;
  options_.open_target = [target = faulty_] { return target; };
}

SimArchive::~SimArchive() = default;

learner::ArchiveOptions SimArchive::OptionsFor(std::size_t learner) {
  return learner < 2 ? options_ : learner::ArchiveOptions();
}

void SimArchive::Heal() {
  faulty_->Heal();
}

std::vector<archive::History> SimArchive::Histories() {
  return archive::ReadHistories(*target_).value();
}

StatusOr<archive::Restoration> SimArchive::Export(const archive::History& history,
                                                  const archive::Goal& goal) {
  COPPICE_ASSIGN_OR_RETURN(auto restored, archive::Restore(workspace_, history, goal));
  if (!restored.damage.empty()) return restored.damage.front();
  coverage_.Add(restored.replay != nullptr ? "archive-exports" : "archive-exports-refused");
  return restored;
}

Status SimArchive::Verify(const archive::History& history) {
  archive::Verification found;
  for (const archive::Chain& chain : history.chains) {
    COPPICE_RETURN_IF_ERROR(archive::Verify(workspace_, chain, found));
  }
  coverage_.Add("archive-hashes-verified", found.hashes);
  return found.damage.empty() ? OkStatus() : found.damage.front();
}

}  // namespace coppice::sim
