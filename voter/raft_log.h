#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/node/core/log.h"
#include "voter/attach/driver.h"
#include "voter/departure.h"
#include "voter/leader/leadership.h"
#include "voter/leader_link.h"
#include "voter/log_gauges.h"
#include "voter/maintenance/log_budget.h"
#include "voter/maintenance/own_commands.h"
#include "voter/membership/cluster.h"
#include "voter/membership/directories.h"
#include "voter/peers.h"
#include "voter/proposals.h"
#include "voter/quota_gate.h"
#include "voter/raft_driver.h"
#include "voter/reopen_turn.h"
#include "voter/slow_leader.h"
#include "voter/stamps/stamper.h"

namespace coppice::voter {

// RaftLog is a voter's log: entries are committed by Raft, and read rounds are confirmed by the
// leader, this node or another. Thread: the core loop's.
class RaftLog final : public node::Log {
 public:
  struct Options {
    int loops = 1;  // that propose writes
    RaftDriver::Options driver;
    OwnCommands::Options commands;
    attach::Options attach;
    replica::Registration own;  // how this voter is registered
    // What stays of the log when the store has its entries on disk: see LogBudget.
    std::uint64_t entries_kept = 100'000;
    std::uint64_t bytes_kept = 256U << 20;
    Micros election_timeout = kSecond;
    Micros round_interval = kSecond;  // the longest time between a leader's ReadIndex rounds
    Leadership::Options leadership;
    // Called when the connection to another voter has been made or lost.
    std::function<void(NodeId, bool connected)> on_voter_connection = [](NodeId, bool) {};
  };
  // What it works with; all of it outlives the log.
  struct Environment {
    node::ReplicaCore& core;
    io::Turns& turns;  // of whoever steps the log
    process::Host& host;
    io::Transport& transport;
    io::Disk& disk;
    const mvcc::Store& store;
    const Cluster& cluster;
    Directories& directories;
  };

  RaftLog(const Environment& environment, Options options, Rng rng,
          std::unique_ptr<raft::Core> core, std::unique_ptr<wal::Wal> wal);

  void AddMetrics(metrics::Registry& registry);
  // Updates Standing::newest_change. The entries replace the log from the first one's index on.
  // Before Start, it must be called with raft::UnappliedEntries.
  void NoteEntries(std::span<const EntryPtr> entries);
  void Start();
  // Hands leadership over, if this voter has it.
  void Resign();
  void Stop();
  const RaftDriver& driver() const { return driver_; }
  const Cluster& cluster() const { return cluster_; }  // as of the newest configuration

  void Step(Time now, Input input, Output& output) override;
  void AfterApply(Time now, Output& output) override;
  bool NeedsRounds() const override { return leadership_ && leadership_->NeedsRounds(); }
  bool HasWork() const override;
  Time NextDeadline() const override;
  Standing standing() const override;
  bool AwaitsSync() const override { return driver_.AwaitsSync(); }
  bool HasWay() const override { return leads() || leader_link_.up(); }
  replica::Registration Own() const override;
  std::pair<Index, Index> Awaited() const override { return proposals_.Awaited(); }
  void Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) override;
  std::vector<node::WriteOutcome> TakeOutcomes(int loop) override;
  Index first_index() const override { return driver_.wal().first_index(); }
  StatusOr<std::vector<EntryPtr>> Read(Index from, Index to, std::size_t bytes_max) const override;
  void TrimCache(std::size_t bytes_max) override { driver_.TrimWindow(bytes_max); }
  void Resize(const MemoryPlan& plan) override { proposals_.set_budget_bytes(plan.client_bytes); }
  io::ConnectionHandler* Accept(const io::Hello& hello) override;
  Takes TakesState(Index index, Term term) const override {
    return driver_.TakesSnapshot(index, term);
  }
  Status Discard(Index index) override { return driver_.DiscardLog(index); }
  void StateTaken(Index index, Term term) override;
  void SkippedTo(Index index) override;
  std::vector<api::Url> Neighbors() const override;
  std::vector<std::string> LeaderUrls() const override {
    const replica::Member* const leader = cluster_.members.Find(leader_);
    return leader == nullptr ? std::vector<std::string>() : leader->peer_urls;
  }

 private:
  bool leads() const { return driver_.status().role == raft::Role::kLeader; }
  void TakeInput(Time now, Input& input, Output& output);
  void ProposeBatch(Time now, Input& input);
  void Propose(Input::Writes writes, node::LagVerdict::Admits admits);
  void ProposeOwnCommands(Time now, const Input& input);
  bool FitsQuota(const mvcc::CommandCost& cost);
  void NoteSenders(const std::vector<raft::Input>& arrived);
  void FollowMembers(Time now, Output& output);
  bool TakeMembers();
  void MembersApplied(const replica::Membership& members);
  void DropOldEntries(Time now);
  void SampleMetrics(Time now);
  bool ProposeOwn(RecordKind kind, std::string payload, bool stamped = false);
  void SendRound(const replica::ReadGate::SendRound& round);
  void FollowLeader(Output& output);
  void TellSubscribers(Output& output);

  const Options options_;
  const Environment env_;
  Cluster cluster_;      // as of the newest configuration in the log
  Index members_index_;  // the entry that has it
  Proposals proposals_;
  QuotaGate quota_{options_.commands.space.quota_bytes};
  Peers peers_;
  LeaderLink leader_link_;
  RaftDriver driver_;
  attach::Driver attach_;
  OwnCommands commands_;
  SlowLeader slow_leader_{options_.election_timeout};
  ReopenTurn reopen_{cluster_.self, options_.election_timeout};
  LogBudget budget_;
  Stamper stamper_;
  // The voter started from a snapshot that the leader may not know of. The leader's next request to
  // fetch one is then out of date; it asks again if this voter's heartbeat reply is not enough.
  bool has_unreported_snapshot_ = false;
  std::size_t removed_members_ = 0;
  bool removed_ = false;  // this voter, from the cluster
  Departure departure_{env_.host, env_.disk, options_.commands.space.data_dir};
  RaftDriver::Output done_;                    // of one step; empty between
  NodeId leader_;                              // as the read gate knows it
  Index applied_;                              // since the start
  Index newest_change_;                        // Standing::newest_change
  std::optional<std::uint64_t> told_changes_;  // of the peers' connections, to subscribers
  Time sample_at_ = 0;
  LogGauges gauges_;
  Time stepped_at_ = 0;
  LeaseAges lease_ages_{options_.election_timeout, options_.round_interval};
  SessionTick session_tick_{cluster_.id};
  metrics::Counter* replacements_ = nullptr;  // after AddMetrics
  std::optional<Leadership> leadership_;
};

}  // namespace coppice::voter
