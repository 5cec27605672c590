#include "voter/attach/connections.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "common/base/mutant.h"
#include "etcd/rpc.pb.h"
#include "voter/attach/fence.h"

namespace coppice::attach {
namespace {

constexpr int kCallsPerSession = 4;  // in sequence, before it has caught up
constexpr Micros kHungCostMax = 2 * kSecond;
constexpr std::size_t kRenewedMax = 15'000;                 // calls a second
constexpr Micros kRulesProbeInterval = 5 * kSecond;         // each is an entry in etcd's log
constexpr Micros kListAlarmsInterval = 500 * kMillisecond;  // likewise
constexpr Micros kNearTimeout = 5 * kSecond;                // etcd's is 7 s by default
constexpr Micros kSilenceMin = kSecond;
constexpr Micros kRefusedLoginPause = 5 * kSecond;  // each costs etcd a bcrypt hash

std::set<std::uint64_t> MemberIdsOf(const etcdserverpb::MemberListResponse& list) {
  std::set<std::uint64_t> ids;
  for (const auto& member : list.members()) ids.insert(member.id());
  return ids;
}

}  // namespace

struct Connections::Poll {
  Time began = 0;
  std::set<std::uint64_t> members;
  std::set<std::uint64_t> clear;     // those without a CORRUPT alarm
  std::set<std::uint64_t> agreeing;  // those that still list `members`
};

Connection& Connections::Open(std::size_t endpoint) {
  Connection& connection = all_.emplace_back(context_, options_, endpoint);
  context_.out.connect.emplace_back(connection.link, endpoint);
  open_at_[endpoint] = kNever;
  connection.ping.silent_since = context_.now;
  connection.continuous = COPPICE_MUTANT(kTrustNewConnection);
  connection.calls.LogIn([&connection] { connection.ping.due = connection.read.due = 0; });
  return connection;
}

void Connections::Send(Connection& connection, Probe& probe) {
  probe.due = kNever;
  probe.silent_since = context_.now;
  const auto end = [this, &probe, sent_at = context_.now](bool works) {
    const Micros took = context_.now - sent_at;
    probe = {.due = sent_at + interval_,
             .works = works,
             .worked_at = sent_at,
             .round_trip = std::max(took, probe.round_trip / 2),
             .last_round_trip = took,
             .usual_round_trip = std::min(took, probe.last_round_trip),
             .since = works == probe.works && probe.since != 0 ? probe.since : context_.now};
  };
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(&probe == &connection.read);
  connection.calls.Ask<etcdserverpb::MemberListResponse>(
      api::Method::kMemberList, request,
      [this, &connection, end, linearizable = request.linearizable(),
       sent_at = context_.now](auto& list) {
        const std::uint64_t known = context_.replica.state.etcd_cluster;
        const bool ours = known == 0 || known == list.header().cluster_id();
        connection.members = ours ? MemberIdsOf(list) : std::set<std::uint64_t>();
        connection.member = list.header().member_id();
        end(ours);
        if (!ours) return;
        connection.answered_at = std::min(connection.answered_at, context_.now);
        if (linearizable && connection.continuous) Witness(sent_at);
      },
      [this, &connection, end](const Status& status) {
        end(false);
        if (IsLost(status)) Retire(connection, Printable(std::string(MessageOf(status))));
        return true;
      });
}

// The other members can keep their quorum after one was restarted with --force-new-cluster. That
// one lists fewer members.
void Connections::Witness(Time sent_at) {
  for (Connection& connection : all_) {
    if (connection.continuous || connection.answered_at >= sent_at) continue;
    connection.continuous = std::ranges::none_of(all_, [&](const Connection& other) {
      return Responds(other) && other.members.size() > connection.members.size();
    });
  }
}

// This lets a voter serve as soon as it is elected, even if etcd's log is congested by then. It
// leaves a new connection alone, because each entry makes a restore harder to detect.
void Connections::ProbeRules() {
  probe_rules_at_ = context_.now + kRulesProbeInterval;
  Connection* const at = AnyAnswering();
  if (at == nullptr || context_.now < at->ping.since + kRulesProbeInterval) return;
  at->calls.Ask<etcdserverpb::AuthStatusResponse>(
      api::Method::kAuthStatus, etcdserverpb::AuthStatusRequest(),
      [this, sent_at = context_.now](auto& status) {
        const bool switched = status.enabled() != context_.replica.rules->enabled;
        context_.rules_trusted_until = switched ? 0 : sent_at + Calls::kTimeout;
      },
      [](const Status& /*status*/) { return true; });
}

// Takes the longest list, since a gRPC proxy or a member that has missed an addition lists fewer.
const std::set<std::uint64_t>* Connections::PollableMembers() const {
  const auto longest = std::ranges::max_element(
      all_, {}, [](const Connection& each) { return each.members.size(); });
  if (longest == all_.end() || longest->members.empty()) return nullptr;
  const auto agreeing = std::ranges::count_if(all_, [&](const Connection& each) {
    return Responds(each) && each.members == longest->members;
  });
  return agreeing >= std::ssize(longest->members) ? &longest->members : nullptr;
}

// The member that acknowledges a fence has applied it. So if no member has one, none was
// acknowledged before the poll began. A majority would not do, as the others may apply it late.
void Connections::StartPoll() {
  const auto poll = std::make_shared<Poll>();
  poll->began = context_.now;
  poll->members = *PollableMembers();
  for (Connection& connection : all_) {
    if (!Responds(connection) || connection.members.empty()) continue;
    for (const api::Method method : {api::Method::kMemberList, api::Method::kStatus}) {
      connection.calls.Start({.method = method, .needs_leader = false}, kSilenceMax,
                             [this, poll, &connection, method](const Reply& reply) {
                               if (reply.status.ok())
                                 TakePolled(*poll, connection, method, reply.message);
                             });
    }
  }
}

// This is a log entry, so it follows every fence that was acknowledged before.
void Connections::ListAlarms() {
  Connection* const at = AnyAnswering();
  if (at == nullptr || context_.now < list_alarms_at_) return;
  list_alarms_at_ = context_.now + kListAlarmsInterval;
  const auto take = [this, began = context_.now](const Reply& reply) {
    etcdserverpb::AlarmResponse list;
    if (!reply.status.ok() || !list.ParseFromString(reply.message)) return;
    if (std::ranges::count(list.alarms(), etcdserverpb::CORRUPT,
                           &etcdserverpb::AlarmMember::alarm) > 0) {
      context_.clearance.alarm_seen_at = context_.now;
    } else {
      context_.clearance.Extend(began + Fence::kClearFor);
    }
  };
  at->calls.Start({.method = api::Method::kAlarm}, kSilenceMax, take);
}

void Connections::TakePolled(Poll& poll, Connection& from, api::Method method,
                             const std::string& response) {
  if (method == api::Method::kMemberList) {
    etcdserverpb::MemberListResponse list;
    if (!list.ParseFromString(response)) return;
    from.members = MemberIdsOf(list);
    if (from.members == poll.members) poll.agreeing.insert(list.header().member_id());
  } else {
    etcdserverpb::StatusResponse status;
    if (!status.ParseFromString(response)) return;
    for (const std::string& error : status.errors()) {
      if (!CorruptMemberIn(error)) continue;
      context_.clearance.alarm_seen_at = context_.now;
      return;
    }
    poll.clear.insert(status.header().member_id());
  }
  if (poll.clear != poll.members || poll.agreeing != poll.members) return;
  context_.clearance.Extend(poll.began + Fence::kClearFor);
}

void Connections::Retire(Connection& connection, std::string why) {
  if (!connection.lost.empty()) return;
  connection.lost = why.empty() ? "the connection was lost" : std::move(why);
  connection.close_at = context_.now + kSilenceMax;
  const bool refused = connection.lost.find("authentication failed") != std::string::npos;
  open_at_[connection.endpoint] = context_.now + (refused ? kRefusedLoginPause : interval_);
}

void Connections::Take(std::vector<Reply>& replies) {
  std::vector<Reply> others;
  for (Reply& reply : replies) {
    const auto at = std::ranges::find_if(all_, [&reply](const Connection& each) {
      return each.link == reply.link || each.calls.Has(reply.id);
    });
    const bool open = at != all_.end();
    // A probe may queue behind a snapshot or behind clients' requests.
    if (open && reply.status.ok() && at->ping.silent_since != kNever) {
      at->ping.silent_since = context_.now;
    }
    if (open && reply.unsent) Retire(*at, Printable(std::string(MessageOf(reply.status))));
    open && at->calls.Has(reply.id) ? at->calls.Take(std::move(reply))
                                    : others.push_back(std::move(reply));
  }
  replies = std::move(others);
  for (Connection& connection : all_) {
    connection.calls.Expire();
    if (context_.now - kSilenceMax >= connection.ping.silent_since) {
      Retire(connection, "no answer within 10 s");
    }
    if (!connection.calls.failure().empty()) Retire(connection, connection.calls.failure());
  }
}

void Connections::Step(bool leads, LinkId in_use) {
  interval_ = leads ? kProbeInterval / 2 : kProbeInterval;
  for (Connection& connection : all_) {
    if (!wanted() && connection.link != in_use) Retire(connection, "etcd is no longer followed");
    if (!wanted() || !connection.lost.empty()) connection.ping.due = connection.read.due = kNever;
    if (context_.now >= connection.ping.due) Send(connection, connection.ping);
    const bool has_choice = leads && open_at_.size() > 1;
    if (has_choice && context_.now >= connection.read.due) Send(connection, connection.read);
  }
  const bool follows = context_.replica.mode() == mvcc::AttachMode::kFollowing;
  if (!leads && follows && context_.now >= probe_rules_at_) ProbeRules();
  const bool awaited = leads && wanted() && context_.clearance.wanted >= context_.clearance.until;
  const bool due = context_.now >= poll_at_;
  if (awaited && due) CanPoll() ? StartPoll() : ListAlarms();
  if (due || poll_at_ == kNever) poll_at_ = context_.now + Fence::kInterval;
  if (!awaited) poll_at_ = kNever;
  all_.remove_if([this, in_use](Connection& each) {
    const bool drained = each.calls.idle() || context_.now >= each.close_at;
    if (each.lost.empty() || !drained || each.link == in_use) return false;
    each.calls.CancelAll();
    context_.out.disconnect.push_back(each.link);
    return true;
  });
  for (std::size_t endpoint = 0; wanted() && endpoint < open_at_.size(); ++endpoint) {
    if (context_.now >= open_at_[endpoint]) Open(endpoint);
  }
}

Time Connections::NextDeadline() const {
  Time next = wanted() && !open_at_.empty() ? std::ranges::min(open_at_) : kNever;
  for (const Connection& each : all_) {
    next = std::min({next, each.ping.due, each.close_at, each.calls.NextDeadline()});
    if (each.lost.empty() && each.ping.silent_since != kNever) {
      next = std::min(next, each.ping.silent_since + kSilenceMax);
    }
  }
  return std::min(next, poll_at_);
}

bool Connections::Answers(const Connection& connection) const {
  return connection.ping.works && Responds(connection);
}

bool Connections::Responds(const Connection& connection) const {
  return connection.lost.empty() &&
         context_.now - kSilenceMin - 2 * connection.ping.round_trip < connection.ping.silent_since;
}

bool Connections::cut_off() const {
  return std::ranges::none_of(all_, [this](const Connection& each) { return Answers(each); });
}

bool Connections::AnyPrompt() const {
  return std::ranges::any_of(all_, [this](const Connection& each) {
    return Answers(each) &&
           context_.now - kSilenceMin - 2 * each.ping.usual_round_trip < each.ping.silent_since;
  });
}

bool Connections::Overtaken(const Connection& connection, Micros margin) const {
  return std::ranges::any_of(all_, [&](const Connection& other) {
    if (!Answers(other) || !other.read.works) return false;
    // Leaving pays only if a new session would be quicker than waiting.
    const Micros cost = kCallsPerSession * other.read.round_trip;
    const Time proven = other.read.worked_at - margin;
    // After an election, members learn of the leader one after the other.
    const bool refuses = !connection.ping.works && connection.ping.since != 0;
    const Time behind_since = refuses ? std::max(connection.ping.since, other.ping.since) : kNever;
    return proven - std::min(cost, kHungCostMax) >=
               std::min(connection.ping.silent_since, behind_since) ||
           std::min(proven, connection.ping.worked_at - margin) - cost >=
               connection.read.silent_since;
  });
}

// With slow disks everywhere, a follower adds its own syncs to the leader's. If only the leader's
// is slow, it still wins some probes, so a member that serves in time is kept.
const Connection* Connections::FasterLeader(const Connection& connection, Micros margin) const {
  const auto latency = [this](const Probe& probe) {
    return std::max(probe.round_trip, context_.now - probe.silent_since);
  };
  if (latency(connection.read) < kNearTimeout) return nullptr;
  const auto at = std::ranges::find_if(all_, [&](const Connection& each) {
    return each.member == context_.etcd_leader && each.member != connection.member &&
           Answers(each) && each.read.works &&
           latency(each.read) + each.ping.round_trip + margin <= latency(connection.read);
  });
  return at == all_.end() ? nullptr : &*at;
}

Connection* Connections::AnyAnswering() {
  const auto at = std::ranges::find_if(all_, [&](const Connection& each) {
    return Answers(each) && !Overtaken(each, kProbeInterval);
  });
  return at == all_.end() ? nullptr : &*at;
}

bool Connections::Renew(const std::string& request, LinkId except, const Calls::Done& done) {
  if (context_.now >= renewed_until_) {
    renewed_.clear();
    renewed_until_ = context_.now + kSecond;
  }
  if (renewed_.size() * open_at_.size() >= kRenewedMax || renewed_.contains(request)) return false;
  for (Connection& each : all_) {
    if (each.link == except || !Answers(each)) continue;
    renewed_.insert(request);
    each.calls.Start({.method = api::Method::kLeaseKeepAlive, .request = request}, kSilenceMax,
                     done);
  }
  return renewed_.contains(request);
}

Connection& Connections::Choose(std::size_t endpoint) {
  Connection* unproven = nullptr;
  Connection* fallback = nullptr;
  for (std::size_t i = 0; i < open_at_.size(); ++i) {
    for (Connection& each : all_) {
      if (each.endpoint != (endpoint + i) % open_at_.size() || !each.lost.empty()) continue;
      const bool works = Answers(each) && !Overtaken(each, kProbeInterval);
      if (works && each.continuous) return each;
      if (works && unproven == nullptr) unproven = &each;
      if (i == 0) fallback = &each;
    }
  }
  if (unproven != nullptr) return *unproven;
  return fallback != nullptr ? *fallback : Open(endpoint);
}

}  // namespace coppice::attach
