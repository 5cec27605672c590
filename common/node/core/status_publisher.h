#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "common/node/core/applier.h"
#include "common/node/core/crash_recovery.h"
#include "common/node/core/enrollment.h"
#include "common/node/core/facts_board.h"
#include "common/node/core/join_progress.h"
#include "common/node/core/log.h"
#include "common/node/core/progress_check.h"
#include "common/node/read_lease/read_leases.h"
#include "common/process/host.h"
#include "common/replica/read/read_gate.h"
#include "common/state/machine.h"

namespace coppice::node {

class CatchUp;

// StatusPublisher derives the node's status, such as its leader and whether it is ready, from the
// other parts of the ReplicaCore, and puts it on the FactsBoard. Thread: the core loop's.
class StatusPublisher {
 public:
  struct Options {
    std::uint64_t cluster_id = 0;
    NodeId self;
    bool learner = false;
    bool from_snapshot = false;     // the store was restored, or fetched from another node
    std::uint64_t quota_bytes = 0;  // for Facts
    // A learner is ready while it is at most so stale.
    Micros ready_max_staleness = 5 * kSecond;
    replica::ReadGateConfig gate;
    // A voter without learners that follow it keeps itself this fresh; 0: as any.
    Micros refresh_alone = 0;
  };
  struct Sources {
    const state::Machine& machine;
    const Applier& applier;
    const replica::ReadGate& gate;
    const Enrollment& enrollment;
    const ReadLeases& read_leases;
  };

  // All arguments outlive this.
  StatusPublisher(const Options& options, const Sources& sources, FactsBoard& board,
                  process::Host& host)
      : options_(options), from_(sources), board_(board), host_(host) {}

  // The registry, the alarms or something else has changed that Update does not compare.
  void StateChanged() { state_changed_ = true; }
  void SnapshotInstalled() { caught_up_once_ = state_changed_ = true; }
  void FirstRoundCompleted() { had_round_ = state_changed_ = true; }
  bool had_round() const { return had_round_; }
  void ForwardingDown(int loop, Time since);  // as in CorePort

  // Before each Update. `catch_up` may be null.
  void StepJoin(Time now, const Log& log, const CatchUp* catch_up);
  // Returns true if the board has a new status, which the I/O loops must be told.
  bool Update(Time now, const Log& log, bool needs_snapshot);
  // When the status changes without any event.
  Time NextDeadline(const Log& log) const;

 private:
  // When a voter counts as cut off from the leader, unless it reaches it before.
  struct CutOff {
    Time at = kNever;
    const char* why = nullptr;
  };

  void StepRecovery(Time now, const Log& log, bool receives_snapshot);
  SnapshotProgress ReplayProgress(const Log& log);
  CutOff NextCutOff(const Log& log) const;
  bool IsReady(Time now, NodeId leader) const;
  bool IsRegistered() const { return from_.machine.registry().Find(options_.self) != nullptr; }
  bool ReachedFloor() const { return had_round_ || from_.applier.applied() >= start_floor_; }
  bool WithholdsData() const { return recovery_.pending() || !ReachedFloor(); }
  void CheckRefusal();
  const char* CheckProgress(Time now, const Log::Standing& standing, bool needs_snapshot);
  bool HasLeader(const Log::Standing& standing) const;
  std::uint64_t UnerasedIndexBytes() const;

  const Options& options_;
  const Sources from_;
  FactsBoard& board_;
  process::Host& host_;
  const Index start_floor_ = from_.applier.floor();
  CrashRecovery recovery_{from_.applier.applied(), from_.applier.served_before()};
  bool state_changed_ = true;  // since the last status
  bool had_round_ = false;     // a ReadIndex round has completed since the start
  bool said_ready_ = false;
  bool caught_up_once_ = options_.from_snapshot;
  std::string refusal_;  // why the registry refuses this learner, if it does
  Time told_at_ = 0;
  ProgressCheck progress_;
  JoinProgress join_;
  std::optional<Index> replay_from_;     // while ReplayProgress reports a replay
  std::map<int, Time> forwarding_down_;  // since when, by I/O loop
};

}  // namespace coppice::node
