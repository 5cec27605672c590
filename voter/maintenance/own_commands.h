#pragma once

#include <memory>
#include <vector>

#include "voter/maintenance/auto_compactor.h"
#include "voter/maintenance/corruption_check.h"
#include "voter/maintenance/space_policy.h"
#include "voter/maintenance/space_watch.h"
#include "voter/peer_request.h"
#include "voter/raft/core.h"

namespace coppice::voter {

// OwnCommands makes the commands that no client asked for: NOSPACE alarms, which
// a follower sends to the leader, and, where it leads, alarms for corrupt voters and automatic
// compactions. Thread: the core loop's.
class OwnCommands {
 public:
  struct Options {
    SpaceWatch::Options space;
    AutoCompactor::Options auto_compaction;
    Micros corrupt_check_interval = 0;  // 0: never
  };
  struct Environment {
    io::Turns& turns;  // of whoever steps it
    process::Host& host;
    io::Transport& transport;
    io::Disk& disk;
    const mvcc::Store& store;
    const raft::Core& raft;
  };
  struct Input {
    const PeerAddress* leader = nullptr;  // null: unknown
    bool leader_connected = false;        // if it is another voter
    bool may_compact = false;
    bool stuck = false;  // these two as in node::Log::Input
    bool failing = false;
  };
  // Before the loop runs.
  OwnCommands(const Environment& environment, const Options& options, Micros election_timeout,
              Rng rng);

  void AddMetrics(metrics::Registry& registry) { space_.AddMetrics(registry); }
  // What is to be proposed here; none unless this voter leads.
  std::vector<mvcc::Command> Step(Time now, const Cluster& cluster, const Input& input);
  Time NextDeadline() const;

  // As of the last step.
  const SpaceWatch& space() const { return space_; }
  raft::Condition condition() const { return decided_.report; }
  bool holds_writes() const { return decided_.holds_writes; }
  bool keeps_memory_limit() const { return decided_.keeps_memory_limit; }

 private:
  std::optional<mvcc::AlarmOp> StepSpace(Time now, NodeId self, const Input& input);
  void TellLeader(const mvcc::AlarmOp& alarm, const PeerAddress& leader);

  const Environment env_;
  Rng rng_;
  SpaceWatch space_;
  SpacePolicy policy_;
  SpacePolicy::Input asked_;  // at its last step
  SpacePolicy::Output decided_;
  Time decide_at_ = 0;
  AutoCompactor compactor_;
  CorruptionCheck corruption_;
  std::unique_ptr<PeerRequest> telling_;  // the leader, of an alarm
};

}  // namespace coppice::voter
