#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/mvcc_types/ops.h"
#include "voter/attach/barrier.h"

namespace coppice::attach {

// CutoverMachine makes every decision of a cutover (ADR 0044); Cutover does its work at etcd.
//
//   Idle > Checking > Comparing > Importing > Entering > Raising > Collecting > Committing > Idle
//
// A failure before Entering leads to Idle, and one before Committing to Aborting > Lifting > Idle.
// With kFencing in the log, a new leader or connection resumes at Raising. Pure.
class CutoverMachine {
 public:
  static constexpr Micros kFencingMax = 5 * kSecond;
  static constexpr Micros kLiftingMax = 5 * kSecond;

  enum class Phase : std::uint8_t {
    kIdle,
    kChecking,    // work: etcd's alarms and quota
    kComparing,   // work: a snapshot's keys, passwords and TTLs
    kImporting,   // the passwords are proposed
    kEntering,    // kFencing is proposed
    kRaising,     // work: the alarm
    kCollecting,  // work: the fenced etcd's alarms, revision, leases and users
    kCommitting,  // kOwn is proposed
    kAborting,    // kFollowing is to be logged
    kLifting,     // until the alarm is gone, so that the operator hears the outcome
  };
  // Work is what the current phase has learned from etcd.
  struct Work {
    int pending = 0;  // parts of it
    std::string error{};
    auth::RulesPtr rules{};  // kComparing: with the passwords
    Mark mark{};             // kCollecting
    std::vector<mvcc::Lease> leases{};
  };
  struct Facts {
    bool usable = false;  // there is a usable connection
    bool log_idle = false;
    bool lifted = false;         // etcd has no alarm of any attempt
    const Work* work = nullptr;  // the last that was begun
  };
  struct Effects {
    bool begin_work = false;  // of phase()
    std::optional<mvcc::Command> proposal{};
  };

  // Starting a cutover that is running changes nothing.
  Status Start(const Replica& replica, bool usable, bool force);
  Status Abort(const Replica& replica);
  void ConnectionEnded(const std::string& why);
  Effects Step(Time now, const Replica& replica, const Facts& facts);
  Time NextDeadline() const;

  Phase phase() const { return phase_; }
  bool working() const { return working_; }  // the last work that was begun is still wanted
  bool holds_writes() const { return In(Phase::kEntering, Phase::kAborting); }
  const std::string& error() const { return error_; }  // of this leader's last attempt
  // Of a cutover that this leader has completed; else 0.
  Micros pause() const { return pause_; }
  Revision final_revision() const { return pause_ == 0 ? 0 : final_revision_; }

 private:
  bool In(Phase first, Phase last) const { return phase_ >= first && phase_ <= last; }
  void Enter(Phase phase);
  void Fail(std::string why);
  void CheckFailures(const Replica& replica, const Facts& facts);
  void Advance(const Replica& replica, const Facts& facts, Effects& out);
  void ProposePasswords(const Replica& replica, const auth::Rules& rules, Effects& out);
  void ProposeFencing(const Replica& replica, Effects& out);
  void ProposeOwn(const Replica& replica, const Work& work, Effects& out);
  void ProposeFollowing(const Replica& replica, Effects& out);

  Phase phase_ = Phase::kIdle;
  bool working_ = false;
  bool entered_ = false;  // the phase has had no step yet
  Time now_ = 0;
  Time entered_at_ = 0;
  Time held_at_ = 0;
  std::uint64_t auth_revision_ = 0;  // of the passwords
  Revision final_revision_ = 0;
  Micros pause_ = 0;
  std::string error_;
};

}  // namespace coppice::attach
