#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/node/condition.h"
#include "common/node/core/applier.h"
#include "common/node/core/crash_recovery.h"
#include "common/node/core/enrollment.h"
#include "common/node/core/facts_board.h"
#include "common/node/core/join_progress.h"
#include "common/node/core/lag_meter.h"
#include "common/node/core/log.h"
#include "common/node/read_lease/read_leases.h"
#include "common/process/host.h"
#include "common/replica/read/read_gate.h"
#include "common/state/machine.h"

namespace coppice::node {

class CatchUp;

// StatusPublisher collects the evidence for DecideLag and DecideCondition from the other parts of
// the ReplicaCore, and puts the result on the FactsBoard with the other facts. Thread: the core
// loop's.
class StatusPublisher {
 public:
  struct Options {
    std::uint64_t cluster_id = 0;
    NodeId self;
    bool learner = false;           // for Facts
    bool from_snapshot = false;     // the store was restored, or fetched from another node
    std::uint64_t quota_bytes = 0;  // for Facts
    replica::ReadGateConfig gate{};
    Micros slow_wait = kNever;  // LagMeter's; a learner has no use for it
    std::function<Contact(const ContactEvidence&)> judge_contact;  // the role's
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
  void RoundAnswered(Time now, const replica::ReadRoundReply& answer);
  // The newest entry that this node or, as far as it knows, a voter has applied.
  Index applied_anywhere() const { return std::max(from_.applier.applied(), meter_.front()); }

  LagMeter& meter() { return meter_; }
  // Judges by the measurements of the last Update, and the applier's present state.
  void TellLag(const Log::Standing& standing, Log::Input& to_log);
  const LagVerdict& verdict() const { return verdict_; }  // the last one
  // The least entry that this node is to skip to; 0: it is not to skip. It is never beyond the
  // node's own commit index, because the next commit may need this node.
  Index skip_to() const {
    if (!verdict_.skips_ahead) return {};
    const Index commit = from_.applier.given();
    return verdict_.takes_entries ? std::min(meter_.front(), commit) : commit;
  }

  // Before each Update. `catch_up` may be null.
  void StepJoin(Time now, const Log& log, const CatchUp* catch_up);
  // Returns true if the board has a new status, which the I/O loops must be told.
  bool Update(Time now, const Log& log, bool needs_snapshot);
  // When the status changes without any event.
  Time NextDeadline() const { return deadline_; }

 private:
  void StepRecovery(Time now, const Log& log, bool receives_snapshot);
  SnapshotProgress ReplayProgress(const Log& log);
  Contact JudgeContact(Time now, const Log& log, const Log::Standing& standing) const;
  void MeasureLag(Time now, const Log::Standing& standing, const Contact& contact);
  void JudgeLag(const Log::Standing& standing);
  void WarnIfSlow(Time now);
  Evidence Collect(Time now, const Log& log, const Log::Standing& standing);
  bool Publish(Time now, const TurnFacts& turn, const Log& log);
  void LogChange(const Condition& before, const Facts& next);
  std::uint64_t UnerasedIndexBytes() const;

  const Options& options_;
  const Sources from_;
  FactsBoard& board_;
  process::Host& host_;
  const Index start_floor_ = from_.applier.floor();
  CrashRecovery recovery_{from_.applier.applied(), from_.applier.served_before()};
  bool state_changed_ = true;  // since the last status
  bool had_round_ = false;     // a ReadIndex round has completed since the start
  bool said_slow_ = false;     // since it was last ready
  bool said_ready_ = false;
  bool caught_up_once_ = options_.from_snapshot;
  std::string refusal_;  // why the registry refuses this node, if it does
  Time deadline_ = kNever;
  Time warn_at_ = 0;             // at the earliest
  bool needs_snapshot_ = false;  // these two as of the last Update
  bool awaits_etcd_ = false;
  std::uint64_t fetched_bytes_ = 0;  // as of the last StepJoin
  LagMeter meter_{options_.slow_wait};
  LagVerdict verdict_;
  JoinProgress join_;
  std::optional<Index> replay_from_;     // while ReplayProgress reports a replay
  std::map<int, Time> forwarding_down_;  // since when, by I/O loop
  Time forwarding_down_since_ = kNever;  // the earliest of them
};

}  // namespace coppice::node
