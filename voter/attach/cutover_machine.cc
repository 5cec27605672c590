#include "voter/attach/cutover_machine.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/rng.h"
#include "voter/attach/fence.h"
#include "voter/attach/users.h"

namespace coppice::attach {
namespace {

using mvcc::AttachMode;

constexpr std::size_t kVotersMin = 3;
constexpr const char* kUsersChanged = "etcd's users or roles changed meanwhile";

Status CannotCutOver(std::string_view why) {
  return MakeStatus(StatusCode::kFailedPrecondition, fmt::format("coppice: {}", why));
}

}  // namespace

Status CutoverMachine::Start(const Replica& replica, bool usable, bool force) {
  if (phase_ != Phase::kIdle || replica.mode() == AttachMode::kOwn) return OkStatus();
  if (replica.mode() == AttachMode::kDiverged) return api::ToStatus(mvcc::Error::kDiverged);
  if (replica.mode() != AttachMode::kFollowing || !usable) {
    return CannotCutOver("the cluster is not following etcd; see `coppicectl attach status`");
  }
  if (replica.etcd_alarms != 0) {
    return CannotCutOver(
        "etcd has an alarm; read `coppicectl attach status` before you disarm it, as a CORRUPT "
        "alarm may be another cluster's fence");
  }
  if (replica.has_alarm) return CannotCutOver("this cluster has an alarm; resolve it first");
  if (replica.voters < kVotersMin && !force) {
    return CannotCutOver(
        "with fewer than three voters, losing one stops the cluster; add voters, "
        "or give --force");
  }
  COPPICE_LOG(kInfo, "attach: preparing the cutover");
  error_.clear();
  Enter(Phase::kChecking);
  return OkStatus();
}

Status CutoverMachine::Abort(const Replica& replica) {
  if (phase_ == Phase::kCommitting || replica.mode() == AttachMode::kOwn) {
    return CannotCutOver("the cutover is complete, and cannot be aborted");
  }
  if (phase_ == Phase::kIdle) return CannotCutOver("no cutover is running");
  if (phase_ < Phase::kAborting) Fail("it was aborted on request");
  return OkStatus();
}

void CutoverMachine::ConnectionEnded(const std::string& why) {
  if (In(Phase::kChecking, Phase::kImporting)) Fail("the connection to etcd ended: " + why);
  if (In(Phase::kRaising, Phase::kCollecting)) Enter(Phase::kRaising);
}

void CutoverMachine::Enter(Phase phase) {
  phase_ = phase;
  working_ = false;
  entered_ = true;
  entered_at_ = now_;
}

void CutoverMachine::Fail(std::string why) {
  error_ = Printable(std::move(why));
  COPPICE_LOG(kWarn, "attach: the cutover did not complete: {}", error_);
  Enter(phase_ < Phase::kEntering ? Phase::kIdle : Phase::kAborting);
}

CutoverMachine::Effects CutoverMachine::Step(Time now, const Replica& replica, const Facts& facts) {
  now_ = now;
  Effects out;
  do {
    entered_ = false;
    CheckFailures(replica, facts);
    Advance(replica, facts, out);
  } while (entered_ && !out.proposal);
  entered_ = false;
  const bool has_work =
      In(Phase::kChecking, Phase::kComparing) || In(Phase::kRaising, Phase::kCollecting);
  out.begin_work = has_work && facts.usable && !std::exchange(working_, true);
  return out;
}

void CutoverMachine::CheckFailures(const Replica& replica, const Facts& facts) {
  const bool fencing = In(Phase::kRaising, Phase::kCollecting);
  if (working_ && !facts.work->error.empty()) {
    Fail(facts.work->error);
  } else if (In(Phase::kChecking, Phase::kImporting) && replica.mode() != AttachMode::kFollowing) {
    Fail("etcd was too far ahead, or made a very large change");
  } else if (fencing && replica.mode() != AttachMode::kFencing) {
    Fail(replica.state.reason);
  } else if (fencing && now_ >= held_at_ + kFencingMax) {
    Fail("fencing etcd and copying the rest took over 5 s");
  }
}

void CutoverMachine::Advance(const Replica& replica, const Facts& facts, Effects& out) {
  const bool done = working_ && facts.work->pending == 0;
  switch (phase_) {
    case Phase::kIdle:
      held_at_ = now_;
      if (replica.mode() == AttachMode::kFencing) Enter(Phase::kRaising);
      break;
    case Phase::kChecking:
      if (done) Enter(Phase::kComparing);
      break;
    case Phase::kComparing:
      if (done && facts.log_idle) ProposePasswords(replica, *facts.work->rules, out);
      break;
    case Phase::kImporting:
      if (facts.log_idle) ProposeFencing(replica, out);
      break;
    case Phase::kEntering:
      if (facts.log_idle || replica.mode() == AttachMode::kFencing) Enter(Phase::kRaising);
      break;
    case Phase::kRaising:
      if (done) Enter(Phase::kCollecting);
      break;
    case Phase::kCollecting:
      if (done && facts.log_idle) ProposeOwn(replica, *facts.work, out);
      break;
    case Phase::kCommitting:
      if (!facts.log_idle) break;
      pause_ = now_ - held_at_;
      COPPICE_LOG(kInfo,
                  "attach: the cutover is complete at revision {}, after {} ms; stop etcd now",
                  final_revision_, pause_ / kMillisecond);
      Enter(Phase::kIdle);
      break;
    case Phase::kAborting:
      if (facts.log_idle) ProposeFollowing(replica, out);
      break;
    case Phase::kLifting:
      if (facts.lifted || now_ >= entered_at_ + kLiftingMax) Enter(Phase::kIdle);
      break;
  }
}

void CutoverMachine::ProposePasswords(const Replica& replica, const auth::Rules& rules,
                                      Effects& out) {
  if (rules.revision != replica.rules->revision || rules.enabled != replica.rules->enabled) {
    return Fail(kUsersChanged);
  }
  auth_revision_ = rules.revision;
  if (!rules.users->empty()) out.proposal = auth::EncodeChange(ImportOf(rules));
  Enter(Phase::kImporting);
}

// Clusters that were started with the same flags have the same ID. Their attempts are numbered from
// different points, so that neither takes the other's fence for its own.
void CutoverMachine::ProposeFencing(const Replica& replica, Effects& out) {
  mvcc::AttachOp op{.state = replica.state};
  if (op.state.attempts == 0) {
    op.state.attempts =
        Mix64(Mix64(static_cast<std::uint64_t>(now_)) + replica.applied.value()) >> 24;
  }
  ++op.state.attempts;
  op.state.mode = AttachMode::kFencing;
  op.state.auth_revision = auth_revision_;
  op.state.reason.clear();
  out.proposal = std::move(op);
  held_at_ = now_;
  Enter(Phase::kEntering);
}

void CutoverMachine::ProposeOwn(const Replica& replica, const Work& work, Effects& out) {
  if (now_ < entered_at_ + Fence::kNotice || !work.mark.ReachedBy(replica)) return;
  if (replica.etcd_alarms != 0) return;  // Monitor clears these copies, but only while attached
  if (replica.revision > work.mark.revision)
    return Fail("etcd took a write although it was fenced");
  if (replica.rules->revision != replica.state.auth_revision) return Fail(kUsersChanged);
  mvcc::AttachOp op{.state = replica.state, .leases = work.leases};
  op.state.mode = AttachMode::kOwn;
  out.proposal = std::move(op);
  final_revision_ = replica.revision;
  Enter(Phase::kCommitting);
}

void CutoverMachine::ProposeFollowing(const Replica& replica, Effects& out) {
  if (replica.mode() == AttachMode::kDiverged) return Enter(Phase::kIdle);
  if (replica.mode() != AttachMode::kFencing) return Enter(Phase::kLifting);
  mvcc::AttachOp op{.state = replica.state};
  op.state.mode = AttachMode::kFollowing;
  op.state.reason = error_;
  out.proposal = std::move(op);
}

Time CutoverMachine::NextDeadline() const {
  if (entered_) return 0;
  if (phase_ == Phase::kLifting) return entered_at_ + kLiftingMax;
  if (!In(Phase::kRaising, Phase::kCollecting)) return kNever;
  const Time noticed_at = entered_at_ + Fence::kNotice;
  const bool waits = phase_ == Phase::kCollecting && now_ < noticed_at;
  return std::min(held_at_ + kFencingMax, waits ? noticed_at : kNever);
}

}  // namespace coppice::attach
