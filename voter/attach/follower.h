#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/base/backoff.h"
#include "coppice.pb.h"
#include "voter/attach/cutover.h"
#include "voter/attach/relay.h"
#include "voter/attach/rounds.h"

namespace coppice::attach {

// Follower is all that the leader of an attached cluster does, for one term (ADR 0044). It keeps a
// Session with one etcd member at a time, and tries the next when that fails.
//
// Pure: its effects go to the Context. Only its jobs read the store. Thread: the core loop's.
class Follower {
 public:
  // All of it outlives the follower, and `store` also its jobs.
  struct Environment {
    Context& context;
    const Options& options;
    const mvcc::Store& store;
    Connections& connections;
    Relay& relay;
  };
  struct Figures {
    bool connected = false;
    Micros lag = 0;
    Revision etcd_revision = 0;
    EtcdSpace space{};
  };

  Follower(const Environment& environment, std::uint64_t own_cluster);

  void Step(Input input);
  // The term has ended.
  void Stop();
  Time NextDeadline() const;
  // Whether it has nothing left to do or tell in a cluster that is not attached.
  bool finished() const { return !session_ && cutover_.pause() == 0 && !cutover_.running(); }
  Figures figures() const;
  LinkId link() const { return session_ ? session_->connection.link : 0; }

 private:
  bool ShouldConnect() const;
  void BeginSession();
  void StepSession(Session& session);
  void WatchOldEtcd(const Session& session);
  void CheckConnection(Session& session);
  void EndSession();
  void DropSession();
  void LogDivergence();
  void Take(node::EtcdQuestion question);
  void TakeAdmin(node::EtcdQuestion question);
  void AnswerSurveys(const std::vector<coppice::EtcdMemberUse>& uses);
  std::string Problem() const;
  coppice::AttachStatusResponse Report() const;

  const std::uint64_t own_cluster_;
  const Options& options_;
  const mvcc::Store& store_;
  Context& context_;
  Connections& connections_;
  Proposer log_{context_};
  Rounds rounds_{context_};
  Relay& relay_;
  Cutover cutover_;
  std::optional<Session> session_;
  std::vector<node::EtcdQuestion> surveys_;  // that wait for the one in progress

  Time connect_at_ = 0;
  Time copy_at_ = 0;
  Time may_move_at_ = 0;
  Time relayed_at_;  // when writes could last be passed on
  std::size_t next_endpoint_ = 0;
  std::size_t failures_ = 0;  // of sessions, since one was healthy for a while
  std::size_t foreign_ = 0;   // sessions in a row that found another cluster
  bool cut_off_ = false;
  // The session sends barriers while its member is still being checked. Only one that follows a
  // healthy session does, because a restored etcd can fail a barrier before the check has decided.
  bool asks_early_ = false;
  Backoff reload_{kSecond, 128 * kSecond};  // each load or comparison costs etcd a snapshot
  std::vector<std::string> logged_;         // the last failure of each endpoint
  std::string failure_;                     // the last of all; empty once a session has caught up
  std::string divergence_;                  // to be logged
  Time healthy_since_ = kNever;
  Time unhealthy_since_;
};

}  // namespace coppice::attach
