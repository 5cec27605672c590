#include "voter/bootstrap/new_cluster.h"

#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"
#include "common/mvcc/memory_engine.h"
#include "common/mvcc/stamps/stamp_row.h"
#include "voter/bootstrap/boot.h"
#include "voter/membership/directories.h"
#include "voter/membership/member_rules.h"
#include "voter/membership/outdated.h"
#include "voter/raft/core.h"

namespace coppice::voter {
namespace {

using Operation = io::MemoryDisk::Operation;

constexpr const char* kFolder = "v1/member";
constexpr std::uint64_t kNewId = 0x77;

std::string PutCommand() {
  return mvcc::EncodeCommand(mvcc::PutOp{"k", "v"});
}

struct StartedVoter {
  Cluster cluster;
  raft::BootState boot;
  Index first_index;  // of the log
  bool alone() const { return NewestMembers(boot).members.size() == 1; }
};

// A voter of three whose log has three entries, of which it knows the first to be committed.
class NewClusterTest : public testing::Test {
 protected:
  NewClusterTest() {
    options_.data_dir = "v1";
    options_.flags.name = "v1";
    for (const char* name : {"v1", "v2", "v3"}) {
      options_.initial_cluster.emplace_back(name, api::Url{name, 2380});
    }
    options_.advertise_peer_urls = {{"v1", 2380}};
    options_.bump_revision = 0;
  }
  void SetUp() override {
    MakeFolder(disk_);
    Fill(disk_);
  }

  static void MakeFolder(io::MemoryDisk& disk) {
    ASSERT_TRUE(disk.CreateDirectories(kFolder).ok());
    ASSERT_TRUE(disk.SyncDirectory("/").ok() && disk.SyncDirectory("v1").ok());
  }
  void Fill(io::MemoryDisk& disk) {
    std::vector<EntryPtr> entries;
    for (std::uint64_t i = 1; i <= 3; ++i) {
      entries.push_back(Entry::Make(Term(4), Index(i), RecordKind::kCommand, PutCommand()));
    }
    Append(disk, entries);
  }
  void Append(io::MemoryDisk& disk, const std::vector<EntryPtr>& entries) {
    wal::Recovered recovered;
    const auto wal = OpenLog(disk, ClusterOf(options_, disk).value(), recovered, nullptr);
    ASSERT_TRUE(wal.ok()) << wal.status();
    const Term term = entries.back()->term();
    ASSERT_TRUE((*wal)->Append(entries, wal::HardState{term, NodeId(), Index(1)}).ok());
    ASSERT_TRUE((*wal)->Sync().ok());
  }

  static StatusOr<std::unique_ptr<wal::Wal>> OpenLog(io::Disk& disk, const Cluster& cluster,
                                                     wal::Recovered& recovered, BootLog* boot) {
    wal::WalOptions options;
    options.cluster_id = cluster.files_id;
    options.node_id = cluster.self.value();
    return wal::Wal::Open(
        disk, std::string(kFolder) + "/wal", options,
        [boot](const EntryPtr& entry) {
          if (boot != nullptr) boot->Replay(entry);
        },
        recovered);
  }

  std::unique_ptr<mvcc::Store> OpenStore() {
    auto store = mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(rows_), {}).value();
    store->Quiesce(0, /*blocking=*/true);
    return store;
  }
  static mvcc::ReadView ViewOf(const mvcc::Store& store) {
    mvcc::ReadView copy;
    store.Visit([&copy](const mvcc::ReadView& view) { copy = view; });
    return copy;
  }

  // What a voter does as it opens its directory (Voter::OpenState).
  StatusOr<StartedVoter> Start(io::MemoryDisk& disk, bool flag) {
    options_.force_new_cluster = flag;
    StartedVoter started;
    COPPICE_ASSIGN_OR_RETURN(started.cluster, ClusterOf(options_, disk));
    NewCluster new_cluster(options_, disk);
    COPPICE_RETURN_IF_ERROR(new_cluster.TakeFlag());
    const auto store = OpenStore();
    BootLog boot(ViewOf(*store).applied, ViewOf(*store).term, 1U << 20);
    wal::Recovered recovered;
    COPPICE_ASSIGN_OR_RETURN(const auto wal, OpenLog(disk, started.cluster, recovered, &boot));
    started.boot = boot.Finish(recovered, ConfigurationOf(started.cluster.members));
    COPPICE_RETURN_IF_ERROR(new_cluster.Make(new_id_, started.cluster, started.boot, *wal, *store));
    started.first_index = wal->first_index();
    return started;
  }
  StartedVoter MustStart(bool flag) { return Start(disk_, flag).value(); }

  VoterOptions options_;
  io::MemoryDisk disk_;
  std::shared_ptr<mvcc::MemoryDisk> rows_ = std::make_shared<mvcc::MemoryDisk>();
  std::uint64_t new_id_ = kNewId;
};

TEST_F(NewClusterTest, AllThatTheLogHasIsCommittedByTheOnlyMemberThatIsLeft) {
  const std::uint64_t old_id = ClusterOf(options_, disk_)->id;
  const StartedVoter started = MustStart(true);
  EXPECT_EQ(started.cluster.id, kNewId);
  EXPECT_EQ(started.cluster.replaced, old_id);
  const replica::Membership members = NewestMembers(started.boot);
  ASSERT_EQ(members.members.size(), 1U);
  EXPECT_EQ(members.members[0].name, "v1");
  EXPECT_EQ(members.removed.size(), 2U);

  raft::Config config;
  config.id = started.cluster.self;
  raft::Core core(config, started.boot, Rng(1), 1);
  raft::Output output;
  core.Step(core.NextDeadline(), raft::Timer{}, output);
  ASSERT_EQ(core.status().role, raft::Role::kLeader);
  core.Step(core.NextDeadline(), raft::Appended{core.status().term, core.status().last_index},
            output);
  ASSERT_EQ(output.apply.size(), 3U + 1U + 1U) << "its own, the members', and its first as leader";
  for (std::size_t i = 0; i < 3; ++i) EXPECT_EQ(output.apply[i]->payload(), PutCommand());
}

TEST_F(NewClusterTest, AFlagThatStaysOnCountsOnce) {
  const StartedVoter first = MustStart(true);
  const StartedVoter second = MustStart(true);
  EXPECT_EQ(second.cluster.id, first.cluster.id);
  EXPECT_EQ(second.boot.last_index, first.boot.last_index) << "the log got nothing more";
}

TEST_F(NewClusterTest, AFlagThatWasOnBeforeOthersJoinedDoesNotRemoveThem) {
  io::MemoryDisk disk;
  MakeFolder(disk);
  options_.force_new_cluster = true;
  ASSERT_TRUE(NewCluster(options_, disk).TakeFlag().ok()) << "there is no log yet";
  Fill(disk);
  const StartedVoter started = Start(disk, true).value();
  EXPECT_EQ(started.cluster.replaced, 0U);
  EXPECT_EQ(NewestMembers(started.boot).members.size(), 3U);
}

TEST_F(NewClusterTest, OneStartWithoutTheFlagMakesItCountAgain) {
  const std::uint64_t first_id = ClusterOf(options_, disk_)->id;
  MustStart(true);
  const StartedVoter grows = MustStart(false);
  EXPECT_EQ(grows.cluster.id, kNewId);
  replica::Membership members = NewestMembers(grows.boot);
  members.members.push_back({NodeId(UINT64_MAX), "v4", {"http://v4:2380"}});
  Append(disk_, {Entry::Make(grows.boot.hard_state.term, grows.boot.last_index + 1,
                             RecordKind::kConfiguration,
                             raft::EncodeConfiguration(ConfigurationOf(members)))});
  new_id_ = kNewId + 1;
  const StartedVoter again = MustStart(true);
  EXPECT_EQ(again.cluster.id, new_id_);
  EXPECT_EQ(again.cluster.replaced, kNewId);
  EXPECT_EQ(again.cluster.files_id, first_id);
  EXPECT_TRUE(again.alone());
}

TEST_F(NewClusterTest, WhoeverIsAloneHasNobodyToLeave) {
  options_.initial_cluster = {{"v1", {"v1", 2380}}};
  io::MemoryDisk disk;
  MakeFolder(disk);
  Fill(disk);
  const std::uint64_t id = ClusterOf(options_, disk)->id;
  EXPECT_EQ(Start(disk, true)->cluster.id, id);
  EXPECT_TRUE(LoadForced(disk, kFolder)->flag_was_on);
}

TEST_F(NewClusterTest, ChangedFlagsDoNotMatterToAVoterThatForcesOne) {
  const Cluster before = ClusterOf(options_, disk_).value();
  ASSERT_TRUE(Directories::Make(disk_, kFolder, {before.id, before.self}, 9).ok());
  options_.initial_cluster = {{"v1", {"elsewhere", 2380}}};
  options_.advertise_peer_urls = {{"elsewhere", 2380}};
  const StartedVoter started = MustStart(true);
  EXPECT_EQ(started.cluster.self, before.self);
  EXPECT_EQ(started.cluster.replaced, before.id);
  EXPECT_EQ(NewestMembers(started.boot).members[0].peer_urls,
            std::vector<std::string>{"http://elsewhere:2380"});
  EXPECT_EQ(MustStart(false).cluster.id, kNewId) << "nor do they later";
}

TEST_F(NewClusterTest, AVoterThatWasRemovedStaysOut) {
  replica::Membership members;
  members.members.push_back({NodeId(2), "v2", {"http://v2:2380"}});
  members.removed.emplace_back(1);
  EXPECT_FALSE(MembersAlone(members, {NodeId(1), "v1", {"http://v1:2380"}}).has_value());
}

// Whatever fails, and then the power: the next start is of the old cluster or of the new one, and
// the flag still gets there.
TEST_F(NewClusterTest, ACrashAtAnyStepLeavesOneOfTheTwo) {
  const std::uint64_t old_id = ClusterOf(options_, disk_)->id;
  int failed = 0;
  int went_on = 0;
  for (const Operation operation : {Operation::kOpen, Operation::kWrite, Operation::kSync,
                                    Operation::kRename, Operation::kSyncDirectory}) {
    for (std::uint64_t n = 1; n < 100; ++n) {
      SCOPED_TRACE(testing::Message() << "operation " << static_cast<int>(operation) << " #" << n);
      io::MemoryDisk disk;
      MakeFolder(disk);
      Fill(disk);
      disk.FailNth(operation, n, MakeStatus(StatusCode::kInternal, "the disk"));
      if (Start(disk, true).ok()) break;
      ++failed;
      disk.ClearFaults();
      Rng rng(n);
      disk.Crash(rng);
      const auto without = Start(disk, false);
      ASSERT_TRUE(without.ok()) << without.status();
      const bool is_new = without->cluster.id == kNewId;
      EXPECT_TRUE(is_new || without->cluster.id == old_id);
      EXPECT_EQ(without->alone(), is_new);
      EXPECT_GE(without->boot.last_index, Index(3));
      if (is_new) ++went_on;
      const auto with = Start(disk, true);
      ASSERT_TRUE(with.ok()) << with.status();
      EXPECT_EQ(with->cluster.id, kNewId);
      EXPECT_TRUE(with->alone());
    }
  }
  EXPECT_GT(went_on, 0);
  EXPECT_GT(failed, went_on);
}

constexpr Revision kBump = 1000;
constexpr Revision kLogged = 4;  // the revision after the log's three puts

class BumpTest : public NewClusterTest {
 protected:
  BumpTest() { options_.bump_revision = kBump; }

  // The durable revision and compaction revision.
  std::pair<Revision, Revision> Revisions() {
    rows_->Crash();
    const mvcc::ReadView view = ViewOf(*OpenStore());
    return {view.revision, std::max<Revision>(view.compact_revision, 0)};
  }
  static std::pair<Revision, Revision> BumpedBy(Revision bump) {
    return {kLogged + bump, kLogged + bump};
  }
};

TEST_F(BumpTest, FollowsTheWholeLogWhichNobodyCanReplayAfterwards) {
  const StartedVoter started = MustStart(true);
  EXPECT_EQ(Revisions(), BumpedBy(kBump));
  EXPECT_EQ(started.first_index, started.boot.last_index + 1);
  EXPECT_EQ(ViewOf(*OpenStore()).applied, started.boot.last_index);
}

TEST_F(BumpTest, IsNotRepeatedByLaterStarts) {
  for (const bool flag : {true, true, false, true}) {
    MustStart(flag);
    EXPECT_EQ(Revisions(), BumpedBy(kBump));
  }
}

TEST_F(BumpTest, ZeroKeepsTheLog) {
  options_.bump_revision = 0;
  EXPECT_EQ(MustStart(true).first_index, Index(1));
  EXPECT_EQ(Revisions().second, 0);
}

TEST_F(BumpTest, LeavesNoStampRowButKeepsTheNewestTime) {
  constexpr auto kMeta = mvcc::KvEngine::Family::kMeta;
  mvcc::StampTime time;
  time.time = 5 * kSecond;
  std::string head;
  mvcc::PutStampTime(head, time);
  mvcc::StampRow row;
  row.Add(2, time, "source", "user");
  std::vector<mvcc::KvEngine::Write> rows = {
      {kMeta, std::string(mvcc::kStampHeadKey), head + row.bytes()}};
  for (int i = 0; i < 5000; ++i) rows.push_back({kMeta, mvcc::StampRowKey(i), row.bytes()});
  ASSERT_TRUE(OpenStore()->engine()->Apply(rows).ok());
  MustStart(true);
  const auto store = OpenStore();
  EXPECT_EQ(store->GetMeta(mvcc::kStampHeadKey).value(), head);
  int left = 0;
  ASSERT_TRUE(store->ScanMeta(mvcc::kStampRowPrefix, [&left](auto, auto) { ++left; }).ok());
  EXPECT_EQ(left, 0);
}

TEST_F(BumpTest, SparesAnAttachedClusterUntilItsCutover) {
  for (const auto mode : {mvcc::AttachMode::kFollowing, mvcc::AttachMode::kOwn}) {
    io::MemoryDisk disk;
    MakeFolder(disk);
    rows_ = std::make_shared<mvcc::MemoryDisk>();
    mvcc::AttachOp attach;
    attach.state.mode = mode;
    Append(disk,
           {Entry::Make(Term(4), Index(1), RecordKind::kCommand, mvcc::EncodeCommand(attach))});
    ASSERT_TRUE(Start(disk, true).ok());
    EXPECT_EQ(Revisions().first, mode == mvcc::AttachMode::kOwn ? 1 + kBump : 1);
  }
}

TEST_F(BumpTest, AFailedStartIsCompletedWithItsOwnAmountUnlessTheFlagIsGivenAgain) {
  for (const bool flag : {false, true}) {
    io::MemoryDisk disk;
    MakeFolder(disk);
    Fill(disk);
    rows_ = std::make_shared<mvcc::MemoryDisk>();
    OpenStore();
    rows_->SetFailure(MakeStatus(StatusCode::kResourceExhausted, "the disk is full"));
    options_.bump_revision = kBump;
    MarkOutdated(disk, "v1");
    ASSERT_FALSE(Start(disk, true).ok());
    EXPECT_FALSE(IsMarkedOutdated(disk, "v1")) << "it would refuse the next start";
    rows_->SetFailure(OkStatus());
    options_.bump_revision = 7;
    ASSERT_TRUE(Start(disk, flag).ok());
    EXPECT_EQ(Revisions(), BumpedBy(flag ? 7 : kBump));
  }
}

TEST_F(BumpTest, HappensExactlyOnceAfterACrashAtAnyStep) {
  int crashes_after_bump = 0;
  for (const Operation operation : {Operation::kOpen, Operation::kWrite, Operation::kSync,
                                    Operation::kRename, Operation::kSyncDirectory}) {
    for (std::uint64_t n = 1; n < 100; ++n) {
      SCOPED_TRACE(testing::Message() << "operation " << static_cast<int>(operation) << " #" << n);
      io::MemoryDisk disk;
      MakeFolder(disk);
      Fill(disk);
      rows_ = std::make_shared<mvcc::MemoryDisk>();
      disk.FailNth(operation, n, MakeStatus(StatusCode::kInternal, "the disk"));
      if (Start(disk, true).ok()) break;
      disk.ClearFaults();
      Rng rng(n);
      disk.Crash(rng);
      if (Revisions().first > kLogged) {
        ++crashes_after_bump;
        wal::Recovered recovered;
        ASSERT_TRUE(OpenLog(disk, ClusterOf(options_, disk).value(), recovered, nullptr).ok());
        EXPECT_GT(recovered.first_index, Index(3));
      }
      const auto without = Start(disk, false);
      ASSERT_TRUE(without.ok()) << without.status();
      EXPECT_EQ(Revisions().first, without->cluster.id == kNewId ? kLogged + kBump : 1);
      ASSERT_TRUE(Start(disk, true).ok());
      EXPECT_EQ(Revisions(), BumpedBy(kBump));
    }
  }
  EXPECT_GT(crashes_after_bump, 0);
}

}  // namespace
}  // namespace coppice::voter
