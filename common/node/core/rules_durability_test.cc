// Whenever a node crashes, its next start has the rules that it enforced, or knows that it has not.
#include "common/auth/testing/test_rules.h"
#include "common/io/disk/replace_file.h"
#include "common/io/testing/memory_disk.h"
#include "common/node/testing/replica_core_fixture.h"
#include "common/process/data_dir/rules_floor.h"
#include "common/process/data_dir/store_place.h"

namespace coppice::node {
namespace {

using process::RulesFloor;

struct FloorDirectory {
  explicit FloorDirectory(bool first_start = true) {
    EXPECT_TRUE(files.CreateDirectories("data/store").ok());
    Start(floor, first_start);
  }
  // As any release does.
  void OpenStore() {
    const std::string path = "data/store/OPTIONS-" + std::to_string(++openings);
    EXPECT_TRUE(io::ReplaceFile(files, path, "").ok());
  }
  void Start(RulesFloor& by, bool first_start = false) {
    by.BeforeOpen(first_start);
    OpenStore();
    by.AfterOpen();
  }
  Index FloorOfNextStart() {
    RulesFloor next(files, "data");
    next.BeforeOpen(false);
    return next.recovered();
  }

  io::MemoryDisk files;
  int openings = 8;
  RulesFloor floor{files, "data"};
  process::ServedMark mark{files, "data"};
};

TEST(RulesFloor, SurvivesRestartsButNotAStartOfAnOlderRelease) {
  FloorDirectory d;
  EXPECT_EQ(d.FloorOfNextStart(), Index(0));
  ASSERT_TRUE(d.floor.Save(Index(7)).ok());
  d.Start(d.floor);
  EXPECT_EQ(d.FloorOfNextStart(), Index(7));
  d.OpenStore();
  EXPECT_EQ(d.FloorOfNextStart(), RulesFloor::kUnknown);
  d.Start(d.floor);
  EXPECT_EQ(d.FloorOfNextStart(), RulesFloor::kUnknown) << "a start alone confirms nothing";
}

TEST(RulesFloor, IsVoidForAnotherStoreOrIfCorrupt) {
  FloorDirectory d;
  ASSERT_TRUE(process::StorePlace::Load(d.files, "data")->Move(d.files, Index(5)).ok());
  EXPECT_EQ(d.FloorOfNextStart(), RulesFloor::kUnknown);
  ASSERT_TRUE(d.floor.Save(Index(3)).ok());
  EXPECT_EQ(d.FloorOfNextStart(), Index(3));
  const auto file = d.files.Open("data/rules.floor", io::Disk::Mode::kMustExist);
  ASSERT_TRUE((*file)->WriteAt(8, "\x01").ok());
  EXPECT_EQ(d.FloorOfNextStart(), RulesFloor::kUnknown);
}

TEST(RulesFloor, IsRaisedOnAFullDisk) {
  FloorDirectory d;
  d.files.SetCapacity(d.files.UsedBytes());
  ASSERT_TRUE(d.floor.Save(Index(7)).ok());
  Rng rng(1);
  d.files.Crash(rng);
  EXPECT_EQ(d.FloorOfNextStart(), Index(7));
}

TEST(RulesFloor, IsVoidIfEvenOverwritingNeedsSpace) {
  FloorDirectory d;
  d.files.FailNth(io::MemoryDisk::Operation::kWrite, 1,
                  MakeStatus(StatusCode::kResourceExhausted, "full"));
  ASSERT_TRUE(d.floor.Save(Index(7)).ok());
  Rng rng(1);
  d.files.Crash(rng);
  EXPECT_EQ(d.FloorOfNextStart(), RulesFloor::kUnknown);
  ASSERT_TRUE(d.floor.Save(Index(8)).ok());
  EXPECT_EQ(d.FloorOfNextStart(), Index(8));
}

class RulesDurabilityTest : protected FloorDirectory, public ReplicaCoreTest {
 protected:
  explicit RulesDurabilityTest(bool first_start = true)
      : FloorDirectory(first_start), ReplicaCoreTest(64U << 20, 1U << 20, &floor, 0, &mark) {
    log_.keeps_entries = false;
  }

  void CommitChanges(const std::vector<auth::Change>& changes) {
    for (const auth::Change& change : changes) {
      log_.entries.push_back(Entry::Make(
          Term(1), Index(log_.entries.size() + 1), RecordKind::kCommand,
          mvcc::EncodeCommand(auth::EncodeChange(change), {mvcc::Actor::Kind::kCluster})));
      log_.committed.push_back(log_.entries.back());
    }
    Turn([&] { core_->turns().Now(); });
  }
  // Returns the number of jobs that the worker had.
  int RunWorker() {
    int jobs = 0;
    for (Pass(kMillisecond); host_.work != nullptr; Pass(kMillisecond), ++jobs) {
      Work();
      Finish();
    }
    return jobs;
  }
  static Index RulesIndexOf(const mvcc::Store& store) {
    Index index;
    store.Visit([&index](const mvcc::ReadView& view) { index = view.rules->index; });
    return index;
  }
  Index MarkOfNextStart() {
    process::ServedMark next(files, "data");
    next.Load();
    return next.recovered().index;
  }
  // Ends the test's use of the store.
  Index RulesIndexAfterCrash() {
    disk_->Crash();
    return RulesIndexOf(**mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(disk_), {}));
  }
};

TEST_F(RulesDurabilityTest, AChangeIsFlushedByTheWorkerBeforeAViewHasIt) {
  CommitChanges({auth::AddUser("alice")});
  EXPECT_EQ(RulesIndexOf(*store_), Index(0));
  Work();
  EXPECT_EQ(RulesIndexOf(*store_), Index(1));
  EXPECT_EQ(RulesIndexAfterCrash(), Index(1));
}

TEST_F(RulesDurabilityTest, ANodeWithALogRaisesTheFloorInsteadOfFlushing) {
  log_.keeps_entries = true;
  CommitChanges({auth::AddUser("alice")});
  EXPECT_EQ(RulesIndexOf(*store_), Index(0));
  Work();
  EXPECT_EQ(RulesIndexOf(*store_), Index(1));
  EXPECT_EQ(FloorOfNextStart(), Index(1));
  EXPECT_EQ(RulesIndexAfterCrash(), Index(0));
}

TEST_F(RulesDurabilityTest, TheServedMarkCoversTheFloorOfABacklog) {
  log_.keeps_entries = true;
  CommitChanges(auth::RootAndAlice());
  Work();
  EXPECT_EQ(RulesIndexOf(*store_), Index(1));
  EXPECT_EQ(MarkOfNextStart(), Index(7));
  EXPECT_EQ(FloorOfNextStart(), Index(7));
  Finish();
}

TEST_F(RulesDurabilityTest, AChangeThatCannotBeWrittenIsNotEnforcedUntilItCan) {
  Fail(StatusCode::kResourceExhausted);
  CommitChanges({auth::AddUser("alice")});
  RunWorker();
  EXPECT_EQ(RulesIndexOf(*store_), Index(0));
  Mend();
  Pass(kSecond);
  RunWorker();
  EXPECT_EQ(RulesIndexOf(*store_), Index(1));
  EXPECT_EQ(FloorOfNextStart(), Index(1)) << "the floor stands in for the flush that failed";
  Pass(2 * kSecond);
  EXPECT_EQ(RulesIndexAfterCrash(), Index(1));
}

TEST_F(RulesDurabilityTest, ABacklogTakesOneFloorAndOneFlush) {
  CommitChanges(auth::RootAndAlice());
  Work();
  EXPECT_EQ(RulesIndexOf(*store_), Index(1));
  EXPECT_EQ(FloorOfNextStart(), Index(7));
  Finish();
  EXPECT_EQ(RunWorker(), 1);
  EXPECT_EQ(RulesIndexAfterCrash(), Index(7));
}

TEST_F(RulesDurabilityTest, ATickRaisesTheFloorAndIsFlushedSoonAfter) {
  CommitChanges(auth::RootAndAlice());
  RunWorker();
  CommitChanges({{.kind = auth::Change::Kind::kTick, .ttl = 8}});
  Work();
  EXPECT_EQ(RulesIndexOf(*store_), Index(8));
  EXPECT_EQ(FloorOfNextStart(), Index(8));
  Finish();
  Pass(2 * kSecond);
  EXPECT_EQ(RulesIndexAfterCrash(), Index(8));
}

class UpgradedDirectoryTest : public RulesDurabilityTest {
 protected:
  UpgradedDirectoryTest() : RulesDurabilityTest(/*first_start=*/false) {}
};

TEST_F(UpgradedDirectoryTest, ItsRulesAreInDoubtUntilTheFirstRound) {
  CommitChanges(auth::RootAndAlice());
  RunWorker();
  EXPECT_TRUE(core_->board().facts().condition.rules_in_doubt());
  EXPECT_EQ(FloorOfNextStart(), RulesFloor::kUnknown);
  Answer(replica::ReadGate::UpstreamUp{});
  Answer(replica::ReadGate::UpstreamAnswer{log_.rounds.back(), Index(7)});
  EXPECT_TRUE(core_->board().facts().condition.has_data());
  RunWorker();
  EXPECT_EQ(FloorOfNextStart(), Index(7));
}

}  // namespace
}  // namespace coppice::node
