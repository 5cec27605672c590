#include "common/node/snapshot/catch_up.h"

#include <algorithm>

#include "common/node/core/tail_server.h"
#include "common/node/testing/state_fetcher_fixture.h"

namespace coppice::node {
namespace {

// Everything but what the tail server has in memory is truncated.
class TruncatedLog final : public Log {
 public:
  void Step(Time /*now*/, Input /*input*/, Output& /*output*/) override {}
  bool HasWork() const override { return false; }
  Time NextDeadline() const override { return kNever; }
  Standing standing() const override { return {}; }
  bool HasWay() const override { return true; }
  replica::Registration Own() const override { return {}; }
  void Applied(std::span<const EntryPtr> /*entries*/, mvcc::ApplyOutput& /*out*/) override {}
};

// A transfer of about three seconds, from a voter that retains half a second of its writes.
class CatchUpTest : public StateFetcherTest {
 protected:
  static constexpr std::size_t kRetainedEntries = 50;

  CatchUpTest() {
    tail_ = &upstream_;
    delayed_.delay = 0;
    EXPECT_TRUE(disk_.CreateDirectories("/d").ok());
    Fill(3);
    upstream_.Add(replica::TailSource::Committed{source_.log()});
    catch_up_.emplace(
        turns_, host_, dialer_, target_.store(),
        CatchUp::Options{
            storage_, Place(), 1U << 20, {{.self = NodeId(1), .window_bytes = 20'000}, 5000}});
    catch_up_->Want(clock_.now, UrlsOf({"closed", "far"}), {.at_least = Index(1)});
  }
  ~CatchUpTest() override {
    Step();
    catch_up_.reset();
    Step();
  }

  process::StorePlace Place() { return process::StorePlace::Load(disk_, "/d").value(); }
  void WriteAndStep() {
    source_.Put("new" + std::to_string(source_.log().size() % 70), std::string(1000, 'n'));
    upstream_.Add(replica::TailSource::Committed{{source_.log().back()}});
    for (int i = 0; i < 5; ++i) {
      Step(2 * kMillisecond);
      upstream_.BeginTurn();
      upstream_.Step(clock_.now, log_);
      catch_up_->Step(clock_.now);
    }
  }
  void Spool(std::size_t files) {
    while (PathsIn(disk_, "/d/spool-1").size() < files) {
      ASSERT_TRUE(catch_up_->fetcher().busy());
      WriteAndStep();
    }
  }
  void Fetch() {
    while (catch_up_->busy() && catch_up_->fetched() == nullptr) WriteAndStep();
    Step();
  }
  // Expects the fetched state to be durable, and to be the source's as of its last entry. Returns
  // how many entries it lacks.
  std::size_t Lag() {
    if (catch_up_->fetched() == nullptr) return SIZE_MAX;
    const std::size_t applied = catch_up_->fetched()->applied.value();
    auto expected = RowsOf(*source_.store().engine());
    expected.resize(applied);
    rows_->Crash();
    EXPECT_TRUE(RowsOf(mvcc::MemoryEngine(rows_)) == expected);
    return source_.log().size() - applied;
  }

  TruncatedLog log_;
  TailServer upstream_{
      turns_,
      {.self = NodeId(2), .reads_wal = true, .window_bytes = kRetainedEntries * 1000},
      nullptr};
  std::optional<CatchUp> catch_up_;
};

TEST_F(CatchUpTest, ASlowSnapshotEndsWithinTheRetainedLog) {
  Fetch();
  EXPECT_LT(Lag(), kRetainedEntries / 2);
  EXPECT_GT(catch_up_->replayed(), 3 * kRetainedEntries);
  EXPECT_EQ(first_parts_, 1);
  EXPECT_FALSE(disk_.List("/d/spool-1").ok());
}

TEST_F(CatchUpTest, TheSpoolResumesAfterALostConnection) {
  Spool(5);
  network_.Cut([](const io::Hello&, const io::Hello&) { return true; });
  Fetch();
  EXPECT_LT(Lag(), kRetainedEntries / 2);
  EXPECT_EQ(first_parts_, 1);
}

TEST_F(CatchUpTest, ReplayStopsBeforeADamagedFile) {
  Spool(5);
  const std::string damaged = PathsIn(disk_, "/d/spool-1")[3];
  ASSERT_TRUE(disk_.FlipBit(damaged, 100, 1).ok());
  Fetch();
  const std::size_t first = std::stoull(damaged.substr(damaged.rfind('/') + 1), nullptr, 16);
  EXPECT_EQ(source_.log().size() - Lag(), first - 1);
}

TEST_F(CatchUpTest, TheSpoolLeavesRoomForTheSnapshotAndSaysSo) {
  Spool(2);
  disk_.SetCapacity(4U << 20);
  for (int i = 0; i < 50; ++i) WriteAndStep();
  EXPECT_EQ(PathsIn(disk_, "/d/spool-1").size(), 2U);
  EXPECT_TRUE(
      catch_up_->progress().problem.starts_with("cannot spool new writes: too little disk"));
  Fetch();
  EXPECT_NE(Lag(), SIZE_MAX);
}

TEST_F(CatchUpTest, ItSaysThatTheLogWasTruncatedFirst) {
  Spool(2);
  for (std::size_t i = 0; i < 2 * kRetainedEntries; ++i) {
    source_.Put("burst", std::string(1000, 'b'));
  }
  const std::vector<EntryPtr>& log = source_.log();
  upstream_.Add(replica::TailSource::Committed{{log.end() - 2 * kRetainedEntries, log.end()}});
  for (int i = 0; i < 20; ++i) WriteAndStep();
  EXPECT_TRUE(catch_up_->progress().problem.starts_with("the voters truncated their logs"));
}

TEST_F(CatchUpTest, OnlyTheStartThatLoadsTheSnapshotReplaysItsSpool) {
  Spool(5);
  const Index taken_at = catch_up_->fetcher().head()->applied;
  const auto image = disk_.Image();
  const auto replayed = [&](Index applied, bool replay) {
    EXPECT_TRUE(disk_.CreateDirectories("/d/spool-1").ok());
    for (const auto& [path, bytes] : image) {
      EXPECT_TRUE(disk_.Open(path, io::Disk::Mode::kCreate).value()->WriteAt(0, bytes).ok());
    }
    mvcc::testing::Harness started(std::make_unique<mvcc::testing::MemoryPlace>());
    started.Follow(source_, applied.value());
    EXPECT_TRUE(started.store().upkeep().Flush().ok());
    EXPECT_TRUE(RecoverSpool(disk_, Place(), started.store(), replay).ok());
    EXPECT_FALSE(disk_.List("/d/spool-1").ok());
    return started.store().upkeep().flushed() - applied;
  };
  EXPECT_EQ(replayed(taken_at, true), 0U) << "it crashed before the installation";
  ASSERT_TRUE(Place().Move(disk_, taken_at).ok());
  EXPECT_GE(replayed(taken_at, true), 25U);
  EXPECT_EQ(replayed(taken_at, false), 0U);
  EXPECT_EQ(replayed(taken_at + 1, true), 0U);
}

TEST_F(CatchUpTest, ASnapshotThatIsNoLongerNeededLeavesTheDisk) {
  Fetch();
  ASSERT_NE(catch_up_->fetched(), nullptr);
  EXPECT_GT(disk_.UsedBytes(), 0U);
  catch_up_->Drop();
  Step();
  EXPECT_EQ(disk_.UsedBytes(), 0U);
}

TEST_F(CatchUpTest, AFailedTransferLeavesNothingOnTheDisk) {
  Spool(2);
  disk_.SetCapacity(2U << 20);
  Fetch();
  EXPECT_EQ(catch_up_->fetcher().counts().disks_full, 1);
  EXPECT_EQ(disk_.UsedBytes(), 0U);
}

}  // namespace
}  // namespace coppice::node
