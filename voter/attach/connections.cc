#include "voter/attach/connections.h"

#include <algorithm>
#include <utility>

#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

constexpr Micros kSilenceMin = kSecond;
constexpr Micros kRefusedLoginPause = 5 * kSecond;  // each costs etcd a bcrypt hash

}  // namespace

Connection& Connections::Open(std::size_t endpoint) {
  Connection& connection = all_.emplace_back(context_, options_, endpoint);
  context_.out.connect.emplace_back(connection.link, endpoint);
  open_at_[endpoint] = kNever;
  connection.silent_since = context_.now;
  connection.calls.LogIn([this, &connection] { Probe(connection); });
  return connection;
}

void Connections::Probe(Connection& connection) {
  connection.probe_at = kNever;
  connection.silent_since = context_.now;
  const auto end = [this, &connection, sent_at = context_.now](bool works) {
    connection.works = works;
    connection.worked_at = sent_at;
    connection.round_trip = context_.now - sent_at;
    connection.silent_since = kNever;
    connection.probe_at = sent_at + interval_;
  };
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  connection.calls.Ask<etcdserverpb::MemberListResponse>(
      api::Method::kMemberList, request,
      [this, end](auto& list) {
        const std::uint64_t known = context_.replica.state.etcd_cluster;
        end(known == 0 || known == list.header().cluster_id());
      },
      [this, &connection, end](const Status& status) {
        end(false);
        if (IsLost(status) || status.code() == StatusCode::kDeadlineExceeded) {
          Retire(connection, Printable(std::string(MessageOf(status))));
        }
        return true;
      });
}

void Connections::Retire(Connection& connection, std::string why) {
  if (!connection.lost.empty()) return;
  connection.lost = why.empty() ? "the connection was lost" : std::move(why);
  connection.close_at = context_.now + Calls::kTimeout;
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
    if (open && reply.status.ok() && at->silent_since != kNever) at->silent_since = context_.now;
    if (open && reply.unsent) Retire(*at, Printable(std::string(MessageOf(reply.status))));
    open && at->calls.Has(reply.id) ? at->calls.Take(std::move(reply))
                                    : others.push_back(std::move(reply));
  }
  replies = std::move(others);
  for (Connection& connection : all_) {
    connection.calls.Expire();
    if (!connection.calls.failure().empty()) Retire(connection, connection.calls.failure());
  }
}

void Connections::Step(bool leads, LinkId in_use) {
  interval_ = leads ? kProbeInterval / 2 : kProbeInterval;
  for (Connection& connection : all_) {
    if (!wanted() && connection.link != in_use) Retire(connection, "etcd is no longer followed");
    if (!wanted() || !connection.lost.empty()) connection.probe_at = kNever;
    if (context_.now >= connection.probe_at) Probe(connection);
  }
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
    next = std::min({next, each.probe_at, each.close_at, each.calls.NextDeadline()});
  }
  return next;
}

bool Connections::Answers(const Connection& connection) const {
  return connection.lost.empty() && connection.works &&
         context_.now - kSilenceMin - 2 * connection.round_trip < connection.silent_since;
}

bool Connections::cut_off() const {
  return std::ranges::none_of(all_, [this](const Connection& each) { return Answers(each); });
}

bool Connections::Overtaken(const Connection& connection, Micros margin) const {
  return std::ranges::any_of(all_, [&](const Connection& other) {
    return Answers(other) && other.worked_at - margin >= connection.silent_since;
  });
}

Connection& Connections::Choose(std::size_t endpoint) {
  Connection* fallback = nullptr;
  for (std::size_t i = 0; i < open_at_.size(); ++i) {
    for (Connection& each : all_) {
      if (each.endpoint != (endpoint + i) % open_at_.size() || !each.lost.empty()) continue;
      if (Answers(each)) return each;
      if (i == 0) fallback = &each;
    }
  }
  return fallback != nullptr ? *fallback : Open(endpoint);
}

}  // namespace coppice::attach
