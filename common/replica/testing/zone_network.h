#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/replica/tail/tail_sink.h"
#include "common/replica/tail/tail_source.h"

namespace coppice::replica {

// ZoneNetwork connects real tail sinks and sources on a fake clock, with a round trip of 2 ms
// inside a zone and 60 ms between zones. Every 100 ms each learner sends a ReadIndex round, which
// completes if its whole chain runs. All learners share one registry and have all voters in
// --upstream. They register their upstreams, and those without a zone have a fan-out of kFanOut.
class ZoneNetwork {
 public:
  enum class Health : std::uint8_t { kRuns, kHangs, kDead };
  static constexpr std::size_t kFanOut = 3;

  // Starts or restarts a node. Its address is its ID. A `relay` replaces the voters in --upstream.
  void Start(int id, NodeRole role, const std::string& zone, int relay = 0) {
    if (nodes_.contains(id)) Kill(id);
    Registration& r = registry_[Id(id)].registration;
    r = {Id(id), "", role, {}, {std::to_string(id)}, "", NodeId(), ++now_, kSecond, zone};
    Node& node = nodes_[id] = Node{r};
    node.relay = relay;
    node.source = std::make_unique<TailSource>(TailSourceConfig{1, r.id, role == NodeRole::kVoter});
    if (role == NodeRole::kLearner) {
      node.sink = std::make_unique<TailSink>(TailSinkConfig{1, r.id}, Rng(r.id.value()));
    }
    PublishRegistry();
  }
  void Kill(int id) {
    nodes_.at(id).health = Health::kDead;
    for (const auto& [conn, link] : std::map(links_)) {
      if (link.child == id || link.parent == id) Close(conn);
    }
  }
  void SetHealth(int id, Health health) { nodes_.at(id).health = health; }
  // Attempts to connect to the node get no answer.
  void Firewall(int id) { nodes_.at(id).firewalled = true; }
  // The node is as far from all others as another zone.
  void MoveAway(int id) { nodes_.at(id).far = true; }
  void Expire(int id) {
    registry_.erase(Id(id));
    PublishRegistry();
  }
  void Elect(int leader) {
    std::vector<std::string> followers;
    for (const auto& [id, node] : nodes_) {
      if (!node.sink && id != leader) followers.push_back(std::to_string(id));
    }
    for (const auto& [id, node] : nodes_) {
      if (node.sink) continue;
      ToSource(id, TailSource::LeaderIs{Id(leader), Term(1)});
      ToSource(id, TailSource::LeaderChanged{id == leader, followers});
    }
  }

  void Run(Micros duration) {
    for (const Time end = now_ + duration; now_ < end;) {
      now_ += kMillisecond;
      while (!events_.empty() && events_.begin()->first <= now_) {
        events_.extract(events_.begin()).mapped()();
      }
      for (auto& [id, node] : nodes_) {
        if (node.health == Health::kRuns) Tick(id, node);
      }
      if (now_ >= publish_at_) PublishRegistry();
    }
  }

  int UpstreamOf(int id) const {
    return static_cast<int>(nodes_.at(id).sink->upstream_id().value());
  }
  // The learners of this zone that follow a node in another one.
  std::vector<int> Crossing(const std::string& zone) const {
    std::vector<int> ids;
    for (const auto& [id, node] : nodes_) {
      if (!node.sink || node.health != Health::kRuns || node.self.zone != zone) continue;
      if (UpstreamOf(id) != 0 && nodes_.at(UpstreamOf(id)).self.zone != zone) ids.push_back(id);
    }
    return ids;
  }
  // The age of the oldest confirmed round among the running learners.
  Micros Staleness() const {
    Micros worst = 0;
    for (const auto& [id, node] : nodes_) {
      if (node.sink && node.health == Health::kRuns) worst = std::max(worst, now_ - node.fresh_at);
    }
    return worst;
  }
  int subscriptions() const { return subscriptions_; }
  int connections() const { return static_cast<int>(last_conn_); }

 private:
  struct Node {
    Registration self;
    std::unique_ptr<TailSource> source{};
    std::unique_ptr<TailSink> sink{};  // null on a voter
    Health health = Health::kRuns;
    std::map<std::uint64_t, std::uint64_t> conns{};  // by the sink's link
    Time next_round = 0;
    Time fresh_at = 0;
    bool firewalled = false;
    bool far = false;
    int relay = 0;
  };
  struct Link {
    int child = 0;
    int parent = 0;
    std::uint64_t sink_link = 0;
  };

  static NodeId Id(int id) { return NodeId(static_cast<std::uint64_t>(id)); }
  Micros Delay(int a, int b) const {
    if (nodes_.at(a).far || nodes_.at(b).far) return 30 * kMillisecond;
    return (nodes_.at(a).self.zone == nodes_.at(b).self.zone ? 1 : 30) * kMillisecond;
  }
  // Runs `act` after `delay`, or once the node no longer hangs; never if it has died by then.
  void At(int id, Micros delay, const std::function<void()>& act) {
    events_.emplace(now_ + delay, [this, id, act, boot = nodes_.at(id).self.boot] {
      const Node& node = nodes_.at(id);
      if (node.self.boot != boot || node.health == Health::kDead) return;
      node.health == Health::kHangs ? At(id, 10 * kMillisecond, act) : act();
    });
  }

  void PublishRegistry() {
    publish_at_ = kNever;
    for (const auto& [id, node] : nodes_) {
      if (!node.sink) continue;
      TailSink::Candidates candidates{{},
                                      node.self.zone.empty()
                                          ? PlanOverflow(registry_, node.self, kFanOut)
                                          : PlanZone(registry_, node.self)};
      for (const auto& [other, entry] : registry_) {
        const bool voter = entry.registration.role == NodeRole::kVoter;
        const bool configured = node.relay == 0 ? voter : other == Id(node.relay);
        candidates.list.push_back({entry.registration.peer_urls.front(), other, voter, configured});
      }
      At(id, 0, [this, id = id, candidates] { ToSink(id, candidates); });
    }
  }

  void Tick(int id, Node& node) {
    if (now_ >= node.source->NextDeadline()) ToSource(id, TailSource::Timer{});
    if (node.sink && now_ >= node.sink->NextDeadline()) ToSink(id, TailSink::Timer{});
    if (now_ < node.next_round) return;
    node.next_round = now_ + 100 * kMillisecond;
    Micros round_trip = 0;
    for (int hop = id, hops = 0; nodes_.at(hop).sink; hop = UpstreamOf(hop)) {
      const int next = UpstreamOf(hop);
      if (next == 0 || ++hops > 9 || nodes_.at(next).health != Health::kRuns) return;
      round_trip += 2 * Delay(hop, next);
    }
    At(id, round_trip, [this, id, sent_at = now_] {
      nodes_.at(id).fresh_at = sent_at;
      ToSource(id, TailSource::RoundConfirmed{sent_at});
      if (nodes_.at(id).sink) ToSink(id, TailSink::RoundCompleted{sent_at});
    });
  }

  void ToSource(int id, const TailSource::Input& input) {
    TailSource::Output out;
    nodes_.at(id).source->Step(now_, input, out);
    for (const auto& send : out.state) SendDown<TailSink::State>(send.conn, send.message);
    for (const auto& send : out.refused) SendDown<TailSink::Refused>(send.conn, send.message);
  }
  template <typename Input, typename Message>
  void SendDown(std::uint64_t conn, const Message& message) {
    if (!links_.contains(conn)) return;
    const Link link = links_.at(conn);
    At(link.child, Delay(link.child, link.parent), [this, link, message] {
      ToSink(link.child, Input{link.sink_link, message});
    });
  }

  void ToSink(int id, const TailSink::Input& input) {
    Node& node = nodes_.at(id);
    TailSink::Output out;
    node.sink->Step(now_, input, out);
    for (const std::uint64_t link : out.disconnect) Close(node.conns[link]);
    for (const auto& connect : out.connect) Connect({id, std::stoi(connect.address), connect.link});
    for (const auto& send : out.subscribe) {
      ++subscriptions_;
      const TailSource::Subscribe subscribe{node.conns[send.link], send.message};
      if (!links_.contains(subscribe.conn)) continue;
      const int parent = links_.at(subscribe.conn).parent;
      At(parent, Delay(id, parent), [this, parent, subscribe] { ToSource(parent, subscribe); });
    }
    if (out.path) ToSource(id, TailSource::PathChanged{out.path->nodes, out.path->rooted});
    ToSource(id, TailSource::LeaderIs{node.sink->leader(), node.sink->leader_term()});
    if (out.upstream.value_or(0) != 0) {
      Registry::Node& record = registry_.at(Id(id));
      record.registration.parent = node.sink->upstream_id();
      record.version = ++registry_version_;
      publish_at_ = std::min(publish_at_, now_ + 50 * kMillisecond);
    }
  }

  void Connect(const Link& link) {
    const std::uint64_t conn = nodes_.at(link.child).conns[link.sink_link] = ++last_conn_;
    links_[conn] = link;
    if (nodes_.at(link.parent).health == Health::kDead) return Close(conn);
    if (nodes_.at(link.parent).firewalled) return;
    if (nodes_.at(link.child).self.zone.empty()) {
      At(link.child, 4 * Delay(link.child, link.parent),
         [this, link] { ToSink(link.child, TailSink::ConnectionUp{link.sink_link}); });
    }
    At(link.parent, 3 * Delay(link.child, link.parent), [this, link, conn] {
      if (links_.contains(conn)) ToSource(link.parent, TailSource::Connected{conn});
    });
  }
  void Close(std::uint64_t conn) {
    if (!links_.contains(conn)) return;
    const Link link = links_.extract(conn).mapped();
    const Micros delay = Delay(link.child, link.parent);
    At(link.parent, delay, [this, link, conn] { ToSource(link.parent, TailSource::Gone{conn}); });
    At(link.child, delay,
       [this, link] { ToSink(link.child, TailSink::ConnectionLost{link.sink_link}); });
  }

  Time now_ = 1000 * kSecond;
  Registry::Nodes registry_;
  std::uint64_t registry_version_ = 0;
  Time publish_at_ = kNever;
  std::map<int, Node> nodes_;
  std::map<std::uint64_t, Link> links_;
  std::multimap<Time, std::function<void()>> events_;
  std::uint64_t last_conn_ = 0;
  int subscriptions_ = 0;
};

}  // namespace coppice::replica
