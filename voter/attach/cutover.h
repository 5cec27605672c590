#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "voter/attach/session.h"

namespace coppice::attach {

// Cutover makes the cluster independent of etcd (ADR 0044). It compares a snapshot with the store
// and copies the passwords, logs kFencing, fences etcd, copies what is left, and logs the leases
// with kOwn. A leader that finds kFencing in the log goes on from there. Pure.
class Cutover {
 public:
  static constexpr Micros kFencingMax = 5 * kSecond;

  Cutover(Context& context, const mvcc::Store& store) : context_(context), store_(store) {}

  // `session` may be null. Starting a cutover that is running changes nothing.
  Status Start(Session* session, bool force);
  Status Abort(Session* session);
  // A client grants a lease with an ID of its own choice, which the snapshot may have with another
  // TTL.
  void Regranted(std::int64_t id);
  void ConnectionEnded(const std::string& why);
  void Step(Session* session, Proposer& log);
  Time NextDeadline() const { return phase_ == Phase::kFencing ? held_at_ + kFencingMax : kNever; }

  bool running() const { return phase_ != Phase::kIdle; }
  bool holds_writes() const { return phase_ >= Phase::kEntering; }
  const std::string& activity() const { return activity_; }
  const std::string& error() const { return error_; }  // of this leader's last attempt
  // Of a cutover that this leader has completed; else 0.
  Micros pause() const { return pause_; }
  Revision final_revision() const { return pause_ == 0 ? 0 : final_revision_; }

 private:
  enum class Phase : std::uint8_t {
    kIdle,
    kPreparing,
    kEntering,  // kFencing is to be logged
    kFencing,
    kCommitting,  // kOwn is proposed
    kAborting,
  };
  // What one connection has found out. Continuations do nothing once it is not the current one.
  struct Attempt;
  using AttemptPtr = std::shared_ptr<Attempt>;

  void CheckEtcd(Session& session, const AttemptPtr& attempt, bool force);
  void CheckQuota(Session& session, const AttemptPtr& attempt, double size, double quota,
                  bool force);
  void Compare(Session& session);
  void StepPreparing(Session& session, Proposer& log);
  void RaiseFence(Session& session);
  void ListLeases(Session& session, const AttemptPtr& attempt);
  void AskTtl(Session& session, const AttemptPtr& attempt);
  void StepFencing(Session& session, Proposer& log);
  void Fail(std::string why);
  void End();

  Context& context_;
  const mvcc::Store& store_;
  Phase phase_ = Phase::kIdle;
  AttemptPtr attempt_;
  CallId download_ = 0;
  std::map<std::int64_t, std::int64_t> ttls_;  // by lease ID, from the snapshot
  std::set<std::int64_t> regranted_;
  Time held_at_ = 0;
  Revision final_revision_ = 0;
  Micros pause_ = 0;
  std::string activity_;
  std::string error_;
};

}  // namespace coppice::attach
