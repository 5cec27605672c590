#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <span>
#include <string>
#include <utility>

#include "voter/attach/session.h"

namespace coppice::attach {

// Appends the answer to `question`.
void Answer(Context& context, const node::EtcdQuestion& question, node::EtcdAnswer answer);

// Relay passes clients' writes, lease calls and logins to etcd, whatever the state of the copy.
//
// A write outlives its session and its term, because etcd's answer is true whoever leads. It is
// repeated only if etcd certainly did not execute it. A fenced etcd still answers the other calls,
// so their answers wait for proof that no cutover had completed before them. A keep-alive can do
// without a session, which a struggling etcd may take longer than a TTL to establish. Pure.
class Relay {
 public:
  Relay(Context& context, Micros election_timeout)
      : context_(context), election_timeout_(election_timeout) {}

  // `session` stays valid until SessionEnded.
  void Pass(Session& session, node::EtcdQuestion question);
  // Passes a keep-alive, or the lookup before one, outside any session. `connection` stays valid
  // until Disconnected.
  void Renew(Connection& connection, node::EtcdQuestion question);
  // Sends late keep-alives to the other members. It sets no timer, as their probes cause steps.
  void Hedge(Connections& connections);
  // Releases held answers. `confirmed` are the rounds that Raft has confirmed in this step.
  // `fence` is that of a verified session, or null.
  void Step(std::span<const Round> confirmed, Fence* fence);
  Time NextDeadline() const;
  // All but the writes and keep-alives are to be asked again.
  void SessionEnded();
  // So are the keep-alives that have no session, and their lookups.
  void WithdrawRenewals();
  bool sessionless() const { return sessionless_; }
  // The writes in flight on that link have unknown outcomes.
  void Disconnected(LinkId link);

 private:
  struct Passed {
    node::EtcdQuestion question;  // without the request, if it is a write
    std::size_t bytes = 0;
    Time asked = 0;
    bool has_session = false;
    Connection* connection = nullptr;  // this and `link` only until etcd has answered
    LinkId link = 0;
    CallId call = 0;
  };
  struct Held {
    std::uint64_t number = 0;
    Time arrived = 0;
    CallId after = 0;       // rounds with higher IDs began after it arrived
    Revision revision = 0;  // of a write
    std::string response;
  };

  void Start(Connection& connection, node::EtcdQuestion question, bool has_session);
  void Withdraw(bool renewals);
  bool Unfenced(const Held& held, Fence* fence);
  void Take(std::uint64_t number, Reply& reply);
  void TakeRenewal(const std::string& request, std::uint64_t through, const std::string& response);
  void Hold(std::uint64_t number, std::string response);
  void ReleaseWrites();
  void Finish(std::uint64_t number, node::EtcdAnswer answer);

  Context& context_;
  const Micros election_timeout_;
  Session* session_ = nullptr;
  bool sessionless_ = false;  // some keep-alives may have no session
  std::map<std::uint64_t, Passed> passed_;
  std::set<std::pair<std::string, std::uint64_t>> renewals_;  // its keep-alives, by request
  std::deque<std::pair<Time, std::uint64_t>> hedges_;         // when each keep-alive is late
  std::deque<Held> held_;
  std::deque<Held> written_;  // until the store has them
  std::uint64_t last_number_ = 0;
  std::size_t bytes_ = 0;
  std::size_t logins_ = 0;
  CallId round_ = 0;  // the last one that Raft was asked for
  Time round_at_ = 0;
  CallId confirmed_ = 0;
};

}  // namespace coppice::attach
