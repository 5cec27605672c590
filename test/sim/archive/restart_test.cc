// A learner is killed after its store has flushed entries that it has not spooled.
#include <gtest/gtest.h>

#include <memory>
#include <vector>

#include "common/archive/catalog.h"
#include "common/archive/targets/directory.h"
#include "common/io/testing/memory_disk.h"
#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

class ArchiveRestart : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(disk_.CreateDirectories("archive").ok());
    learner_.archive_options.open_target = [this] { return target_; };
    learner_.archive_options.interval = 3600 * kSecond;
    learner_.archive_options.stop_wait = 0;
    cluster_.Start();
    cluster_.Write("v1", 100 * kMillisecond, 40 * kSecond);
    Kill("l1");
  }
  void Kill(const char* name) { cluster_.machine(name).Kill(/*power_loss=*/false, rng_); }
  std::vector<archive::Chain> Chains() {
    return archive::ReadHistories(*target_).value().at(0).chains;
  }

  std::vector<archive::Name> Segments() {
    std::vector<archive::Name> names;
    const auto add = [&names](const archive::Name& name) {
      names.push_back(name);
      return true;
    };
    EXPECT_TRUE(target_->List(FolderOf(archive::Kind::kSegment, ""), "", add).ok());
    return names;
  }

  Rng rng_{1};
  io::MemoryDisk disk_;
  const std::shared_ptr<archive::Target> target_ =
      std::make_shared<archive::DirectoryTarget>(disk_, "archive");
  QuietCluster cluster_{{.voters = 3, .learner_parents = {-1}, .stops = true}};
  Machine& learner_ = cluster_.machine("l1");
};

TEST_F(ArchiveRestart, TheChainSurvivesLateVotersAndAnotherKill) {
  for (const char* const name : {"v1", "v2", "v3"}) Kill(name);
  learner_.Start();
  cluster_.Run(3 * kSecond);
  Kill("l1");
  learner_.Start();
  cluster_.Run(3 * kSecond);
  for (const char* const name : {"v2", "v3"}) cluster_.machine(name).Start();
  cluster_.Run(30 * kSecond);
  ASSERT_EQ(Chains().size(), 1U);
  const archive::Route route = FindRoute(*target_, Chains()[0].bases[0], {}).value();
  EXPECT_TRUE(route.hole.ok());
  EXPECT_GT(route.end().revision, 1);
}

// Such a base would be beyond the spool, so another crash would end the chain.
TEST_F(ArchiveRestart, NoBaseIsWrittenWhileEntriesAreMissing) {
  for (const char* const name : {"v1", "v2", "v3"}) Kill(name);
  learner_.archive_options.base_interval = 2 * kSecond;
  learner_.Start();
  cluster_.Run(10 * kSecond);
  ASSERT_EQ(Chains().size(), 1U);
  EXPECT_EQ(Chains()[0].bases.size(), 1U);
}

TEST_F(ArchiveRestart, WithoutVotersTheStoreIsSavedInANewChain) {
  for (const char* const name : {"v1", "v2", "v3"}) Kill(name);
  learner_.Start();
  cluster_.Run(30 * kSecond);
  ASSERT_EQ(Chains().size(), 2U);
  EXPECT_EQ(Chains()[1].bases[0].last, learner_.tier_of_store()->core().applied());
}

// Otherwise the next process could not tell that a rollback has undone the base.
TEST_F(ArchiveRestart, TheLogReachesEachBase) {
  learner_.archive_options.base_interval = 2 * kSecond;
  learner_.Start();
  cluster_.Write("v1", 100 * kMillisecond, 10 * kSecond);
  Kill("l1");
  ASSERT_GT(Chains()[0].bases.size(), 2U);
  EXPECT_GE(Segments().back().last, Chains()[0].bases.back().last);
  learner_.Start();
  cluster_.Run(10 * kSecond);
  EXPECT_EQ(Chains().size(), 1U);
}

// As after a power loss: neither the spool nor the target has the segments before the newest base.
TEST_F(ArchiveRestart, ABaseBeyondTheSpoolEndsTheChain) {
  const Machine::Image image = learner_.Copy();
  const std::size_t spooled = Segments().size();
  learner_.archive_options.base_interval = 2 * kSecond;
  learner_.Start();
  cluster_.Write("v1", 100 * kMillisecond, 10 * kSecond);
  Kill("l1");
  while (Segments().size() > spooled) ASSERT_TRUE(target_->Delete(Segments().back()).ok());
  learner_.Restore(image);
  learner_.Start();
  cluster_.Run(10 * kSecond);
  EXPECT_EQ(Chains().size(), 2U);
}

// The learner adopts the other history before the fetch would time out, and discards its store.
TEST_F(ArchiveRestart, VotersOfAnotherHistoryEndTheFetchAtOnce) {
  for (const char* const name : {"v1", "v2", "v3"}) Kill(name);
  for (const char* const name : {"v1", "v2", "v3"}) {
    cluster_.machine(name).Wipe();
    cluster_.machine(name).Start();
  }
  cluster_.Run(10 * kSecond);
  learner_.Start();
  cluster_.Run(5 * kSecond);
  ASSERT_EQ(Chains().size(), 2U);
  EXPECT_EQ(Chains()[1].bases[0].last, learner_.tier_of_store()->core().applied());
}

}  // namespace
}  // namespace coppice::sim
