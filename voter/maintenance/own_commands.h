#pragma once

#include <memory>
#include <vector>

#include "voter/maintenance/auto_compactor.h"
#include "voter/maintenance/corruption_check.h"
#include "voter/maintenance/space_watch.h"
#include "voter/peer_request.h"

namespace coppice::voter {

// OwnCommands makes the commands that no client asked for: alarms for its own lack of space, which
// a follower has the leader raise, and, where it leads, alarms for corrupt voters and automatic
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
  };
  // Before the loop runs.
  OwnCommands(const Environment& environment, const Options& options, Rng rng);

  // What is to be proposed here; none unless this voter leads. `leader` may be null: unknown.
  std::vector<mvcc::Command> Step(Time now, const Cluster& cluster, const PeerAddress* leader,
                                  bool may_compact);
  Time NextDeadline() const;

 private:
  void TellLeader(const mvcc::AlarmOp& alarm, const PeerAddress& leader);

  const Environment env_;
  Rng rng_;
  SpaceWatch space_;
  AutoCompactor compactor_;
  CorruptionCheck corruption_;
  std::unique_ptr<PeerRequest> telling_;  // the leader, of an alarm
};

}  // namespace coppice::voter
