#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <set>
#include <string>
#include <vector>

#include "voter/attach/calls.h"

namespace coppice::attach {

// Probe is the state of one kind of periodic call to a member.
struct Probe {
  Time due = kNever;
  Time silent_since = kNever;  // while one is in flight
  bool works = false;          // the last one succeeded
  Time worked_at = 0;          // when that one was sent
  Micros round_trip = 0;       // the recent maximum
  Micros last_round_trip = 0;
  Micros usual_round_trip = 0;  // the shorter of the last two, which one outage does not raise
  Time since = 0;               // when `works` last changed; 0 before the first response
};

// Connection is a Link to one etcd member, and what its probes have found.
struct Connection {
  Connection(Context& context, const Options& options, std::size_t at)
      : endpoint(at), link(++context.last_id), calls(context, options, link, at) {}

  const std::size_t endpoint;
  const LinkId link;
  Calls calls;       // probes and clients' requests; a Session has its own
  std::string lost;  // why it takes no new calls; those in flight may finish until `close_at`
  Time close_at = kNever;
  Probe ping;  // the member runs and has a leader; any response ends its silence
  Probe read;  // it also applies entries, which depends on etcd's disks; only at the leader
  // etcd's members, as this one last listed them. Empty if it belongs to another cluster.
  std::set<std::uint64_t> members;
  std::uint64_t member = 0;   // this one's ID
  Time answered_at = kNever;  // when it first answered a probe with etcd's cluster ID
  // It leads to the etcd whose history the store has. That lasts, because a restore ends every
  // connection. The Copier sets it after a comparison, and Connections::Witness without one.
  bool continuous = false;
};

// Connections keeps a voter connected to every etcd member, whether it leads or not, and probes
// each with MemberList, which costs etcd no log entry. So a leader has a standby for
// a member that hangs, and every voter knows whether it could lead.
//
// When Fence's linearizable checks are late, it polls all members for their alarms instead, which
// needs neither etcd's log nor a session. If a member is missing, it lists the alarms through the
// log. While the voter does not lead, it also checks whether authentication was turned on or off,
// and sets Context::rules_trusted_until. Pure.
class Connections {
 public:
  static constexpr Micros kProbeInterval = 500 * kMillisecond;  // half of it at the leader
  static constexpr Micros kSilenceMax = 10 * kSecond;           // also limits draining

  Connections(Context& context, const Options& options)
      : context_(context), options_(options), open_at_(options.endpoints.size()) {}

  // At the start of a step. Removes the replies that are not a session's.
  void Take(std::vector<Reply>& replies);
  // At its end. `in_use` is the session's link, or 0. It alone stays open after the cutover.
  void Step(bool leads, LinkId in_use);
  Time NextDeadline() const;

  // The etcd whose history the store has answered a linearizable read that was sent at `sent_at`.
  // So a member that had answered before then was not restored.
  void Witness(Time sent_at);
  // Returns the first member from `endpoint` on that answers, and prefers those that are
  // continuous. If none answers, it returns that one.
  Connection& Choose(std::size_t endpoint);
  // Whether another member has answered a probe that was sent `margin` after this one fell silent
  // or lost its leader. A timeout would also fire when all members are slow.
  bool Overtaken(const Connection& connection, Micros margin) const;
  // If this member's linearizable probes are close to timing out, returns etcd's leader if that
  // answers sooner by `margin` plus a round trip. Otherwise null.
  const Connection* FasterLeader(const Connection& connection, Micros margin) const;
  // Returns a member that answers, or null.
  Connection* AnyAnswering();
  // Whether every member of etcd responds, with a leader or without.
  bool CanPoll() const { return PollableMembers() != nullptr; }
  // Sends a keep-alive to all other members that answer, at most once a second. Returns whether it
  // did. `done` is called for each of them, unless its connection closes first.
  bool Renew(const std::string& request, LinkId except, const Calls::Done& done);
  // No member answers. This may be briefly true when etcd slows down.
  bool cut_off() const;
  // A member answers in its usual time. After an outage, cut_off() is slow to notice the next one,
  // so it cannot tell whether this voter would make a better leader.
  bool AnyPrompt() const;

 private:
  struct Poll;

  bool wanted() const { return context_.replica.mode() < mvcc::AttachMode::kOwn; }
  bool Responds(const Connection& connection) const;
  bool Answers(const Connection& connection) const;
  Connection& Open(std::size_t endpoint);
  void Send(Connection& connection, Probe& probe);
  void ProbeRules();
  const std::set<std::uint64_t>* PollableMembers() const;
  void StartPoll();
  void ListAlarms();
  void TakePolled(Poll& poll, Connection& from, api::Method method, const std::string& response);
  void Retire(Connection& connection, std::string why);

  Context& context_;
  const Options& options_;
  std::list<Connection> all_;
  std::vector<Time> open_at_;  // by endpoint; kNever while it has a connection that is not lost
  std::set<std::string> renewed_;
  Time poll_at_ = kNever;
  Time list_alarms_at_ = 0;
  Time probe_rules_at_ = 0;
  Time renewed_until_ = 0;
  Micros interval_ = kProbeInterval;
};

}  // namespace coppice::attach
