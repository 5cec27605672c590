#include "voter/raft_driver.h"

#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"
#include "common/process/posix_host.h"
#include "voter/bootstrap/boot.h"

namespace coppice::voter {
namespace {

// Runs a worker's tasks in a later turn of the loop.
class SingleThreadHost final : public process::PosixHost {
 public:
  std::unique_ptr<Worker> MakeWorker(io::Loop& loop, const std::string& /*name*/,
                                     Urgency /*urgency*/) override {
    return std::make_unique<Posted>(loop);
  }

 private:
  struct Posted final : Worker {
    explicit Posted(io::Loop& home) : loop(home) {}
    void Run(std::function<void()> work, std::function<void()> done) override {
      loop.Post(std::move(work));
      loop.Post(std::move(done));
    }
    io::Loop& loop;
  };
};

// The only voter of a cluster, over a disk in memory: it leads as soon as it runs.
class RaftDriverTest : public testing::Test, public io::TurnTask {
 protected:
  void SetUp() override {
    ASSERT_TRUE(disk_.CreateDirectories("member").ok());
    Start();
  }
  // With an empty store, so that nothing is applied.
  void Start() {
    driver_ = nullptr;
    applied_ = Index();
    commands_.clear();
    wal::Recovered recovered;
    std::optional<BootLog> log;
    const auto replay = [&](const EntryPtr& entry) {
      if (!log) log.emplace(Index(), Term(), /*window_bytes=*/1000, recovered.hard_state.commit);
      log->Replay(entry);
    };
    auto wal = wal::Wal::Open(disk_, "member/wal", {}, replay, recovered);
    ASSERT_TRUE(wal.ok()) << wal.status();
    raft::Config config;
    config.id = NodeId(1);
    config.heartbeat_interval = 10 * kMillisecond;
    config.election_timeout = 30 * kMillisecond;
    config.uncommitted_bytes_max = SIZE_MAX;  // so that only the driver refuses proposals
    raft::BootState boot = log ? log->Finish(recovered, {}) : raft::BootState();
    boot.configuration.voters = {NodeId(1)};
    driver_ = std::make_unique<RaftDriver>(
        turns_, host_, nobody_, RaftDriver::Options(),
        std::make_unique<raft::Core>(config, boot, Rng(1), loop_.Refresh()), std::move(*wal));
  }

  void OnTurn(Time now) override {
    do {
      RaftDriver::Output output;
      driver_->Step(now, output);
      Look(output);
    } while (driver_->HasWork());
    if (on_turn_) on_turn_();
    if (commands_.size() >= wanted_) loop_.Stop();
    turns_.At(driver_->NextDeadline());
  }
  void Look(const RaftDriver::Output& output) {
    for (const raft::ProposeResult& result : output.proposed) {
      results_.push_back(result);
      if (on_proposed_) std::exchange(on_proposed_, nullptr)();
    }
    for (const EntryPtr& entry : output.committed) {
      EXPECT_EQ(entry->index(), applied_ + 1);
      applied_ = entry->index();
      if (entry->kind() == RecordKind::kCommand) commands_.emplace_back(entry->payload());
    }
    if (!commands_.empty() && on_applied_) std::exchange(on_applied_, nullptr)();
    for (const raft::ReadRefused& read : output.reads_refused) refused_reads_.push_back(read.id);
    // The term's first entry is applied, so no sync is running.
    if (applied_ > Index(0) && on_lead_) std::exchange(on_lead_, nullptr)();
  }

  bool Propose(std::uint64_t token, std::string payload) {
    raft::Proposal proposal;
    proposal.token = token;
    proposal.payload_crc = Entry::PayloadCrc(payload);
    proposal.payload = std::move(payload);
    turns_.Now();
    return driver_->Propose(std::move(proposal));
  }
  // Until `wanted` commands are applied, 60 s at most.
  void Run(std::size_t wanted) {
    wanted_ = wanted;
    loop_.RunAt(loop_.now() + 60 * kSecond, [this] { loop_.Stop(); });
    turns_.Now();
    loop_.Run();
  }

  io::MemoryDisk disk_;
  SingleThreadHost host_;
  io::Loop loop_{"test"};
  io::Turns turns_{loop_, *this};
  struct Nobody final : RaftSender {
    void Send(NodeId /*to*/, raft::Message /*message*/) override {}
  } nobody_;
  std::unique_ptr<RaftDriver> driver_;
  std::function<void()> on_turn_;
  std::function<void()> on_lead_;
  std::function<void()> on_proposed_;
  std::function<void()> on_applied_;
  std::vector<std::string> commands_;
  std::vector<raft::ProposeResult> results_;
  std::vector<std::uint64_t> refused_reads_;
  Index applied_;
  std::size_t wanted_ = 1;
};

TEST_F(RaftDriverTest, ATurnsProposalsAreOneSyncAndAreAppliedInOrder) {
  std::uint64_t syncs = 0;
  on_lead_ = [&] {
    syncs = disk_.Count(io::MemoryDisk::Operation::kSync);
    for (std::uint64_t i = 0; i < 10; ++i) Propose(i, std::to_string(i));
  };
  Run(10);
  ASSERT_EQ(commands_.size(), 10U);
  EXPECT_EQ(commands_.front(), "0");
  EXPECT_EQ(commands_.back(), "9");
  EXPECT_EQ(driver_->wal().last_index(), applied_);
  EXPECT_LE(disk_.Count(io::MemoryDisk::Operation::kSync), syncs + 1);
  ASSERT_EQ(results_.size(), 10U);
  EXPECT_TRUE(std::holds_alternative<raft::Accepted>(results_.front().outcome));
}

TEST_F(RaftDriverTest, ARestartReadsARecordedBacklogFromDiskInOrder) {
  driver_->SetRecordsCommit(true);
  on_lead_ = [&] {
    for (std::uint64_t i = 0; i < 8; ++i) Propose(i, std::string(600U << 10, 'x'));
  };
  on_applied_ = [&] { Propose(8, "last"); };
  on_turn_ = [&] {
    if (commands_.size() < 9 || wanted_ == 9) return;
    wanted_ = 9;
    Start();
    EXPECT_EQ(driver_->status().first_in_window, Index(10));
    on_applied_ = [&] { EXPECT_LT(commands_.size(), 8U) << "they come in slices"; };
  };
  Run(10);
  ASSERT_EQ(commands_.size(), 9U);
  EXPECT_EQ(commands_[8], "last");
}

TEST_F(RaftDriverTest, AFullDiskHoldsEverythingBackUntilThereIsSpace) {
  on_lead_ = [&] {
    disk_.SetCapacity(disk_.UsedBytes());
    Propose(1, std::string(8U << 20, 'x'));
    loop_.RunAt(loop_.now() + 100 * kMillisecond, [this] {
      EXPECT_TRUE(results_.empty());
      EXPECT_TRUE(commands_.empty());
      disk_.SetCapacity(UINT64_MAX);
    });
  };
  Run(1);
  EXPECT_EQ(commands_.size(), 1U);
  EXPECT_EQ(results_.size(), 1U);
}

TEST_F(RaftDriverTest, WhoCannotWriteSaysThatItKnowsNoLeader) {
  on_lead_ = [&] {
    disk_.SetCapacity(disk_.UsedBytes());
    Propose(1, std::string(8U << 20, 'x'));
    loop_.RunAt(loop_.now() + 50 * kMillisecond, [this] {
      EXPECT_EQ(driver_->status().role, raft::Role::kFollower);
      EXPECT_EQ(driver_->status().leader, NodeId());
      disk_.SetCapacity(UINT64_MAX);
    });
  };
  Run(1);
  EXPECT_EQ(driver_->status().role, raft::Role::kLeader);
  EXPECT_EQ(driver_->status().leader, NodeId(1));
}

TEST_F(RaftDriverTest, AFullDiskHoldsBackNothingThatIsDurableAlready) {
  on_proposed_ = [&] {  // of the first: it is written, and not committed yet
    disk_.SetCapacity(disk_.UsedBytes());
    Propose(2, std::string(8U << 20, 'x'));
  };
  on_applied_ = [&] {
    EXPECT_EQ(commands_, std::vector<std::string>{"first"});
    disk_.SetCapacity(UINT64_MAX);
  };
  on_lead_ = [&] { Propose(1, "first"); };
  Run(2);
  EXPECT_EQ(commands_.size(), 2U);
}

TEST_F(RaftDriverTest, AStalledLogQueuesABoundedAmount) {
  const std::string payload((1U << 20) - 64, 'x');
  std::uint64_t taken = 0;
  on_lead_ = [&] {
    disk_.SetCapacity(disk_.UsedBytes());
    EXPECT_TRUE(Propose(0, std::string(8U << 20, 'x')));
    loop_.RunAt(loop_.now() + 50 * kMillisecond, [&] {
      while (taken < 1000 && Propose(1 + taken, payload)) ++taken;
      EXPECT_EQ(taken, 64U);
      for (std::uint64_t id = 1; id <= 3; ++id) driver_->Input(raft::ReadRoundRequest{id});
      disk_.SetCapacity(UINT64_MAX);
      wanted_ = 1 + taken;
    });
  };
  Run(1000);
  EXPECT_EQ(refused_reads_, (std::vector<std::uint64_t>{1, 2, 3}));
  EXPECT_EQ(commands_.size(), 1 + taken);
  EXPECT_TRUE(Propose(2000, payload));  // there is room again
}

}  // namespace
}  // namespace coppice::voter
