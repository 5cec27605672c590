#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/api/wire/encode.h"
#include "common/links/registry_sender.h"
#include "common/links/request_server.h"
#include "common/mvcc/store.h"
#include "proxy/requests/proxy_node.h"
#include "proxy/testing/proxy_node_fixture.h"
#include "proxy/testing/timed_network.h"

namespace coppice::proxy {

// The range end of a RangeRequest for which a TimedNode scans many keys.
constexpr std::string_view kLargeRange = "\x12\x05large";

// TimedNode is a voter or learner on a TimedNetwork: the real request server, over a model of how
// long requests take. They queue for one processor, and linearizable ones then wait for a round.
class TimedNode final : public api::Node {
 public:
  TimedNode(TimedNetwork& network, std::uint16_t id, NodeRole role)
      : network_(network), server_(network.loop(), *this, nullptr) {
    state.id = NodeId(id);
    state.role = role;
    state.ready = true;
    state.leader = NodeId(1);
    state.term = Term(3);
    state.reads_max = 256;
    state.staleness = 5 * kMillisecond;
    host.hello.cluster_id = 77;
    host.hello.node_id = id;
    host.hello.role = role;
    host.handler = &server_;
    network.Listen(id, host);
    server_.SetRegistry(&registry_);
    server_.SetGreeting([this](io::Connection& /*connection*/) { Say(); });
    Report();
  }

  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override {
    ++(request.principal == api::kClusterPrincipal ? probes : asked);
    if (!refusal.ok()) return replier->Fail(refusal);
    busy_until_ = std::max(busy_until_, network_.Now()) + cost;
    work_ += cost;
    const std::uint64_t keys = request.bytes.ends_with(kLargeRange) ? 5000 : 0;
    Time done = busy_until_ + (request.consistency.mode == ReadMode::kLinearizable ? round : 0);
    if (request.bytes == "expensive") done += 300 * kMillisecond;
    const std::uint64_t key = ++last_key_;
    pending_[key] = std::move(replier);
    if (request.consistency.min_revision > state.revision) return;
    network_.OnHost(host, done, [this, key, keys] {
      std::string body;
      if (headers) api::EncodeHeaderOnly({77, state.id, state.revision, state.term}, body);
      body += reply.empty() ? std::to_string(state.id.value()) + padding : reply;
      const std::string_view piece = body;
      pending_.extract(key).mapped()->Ok({&piece, 1}, {.by = state.id, .keys = keys});
    });
  }

  void SetRegistry(const replica::Registry& registry) {
    registry_.Changed(std::make_shared<const replica::RegistryChanges>(registry.Contents()));
    registry_.SendChanges();
    registry_.Describe(state);
  }
  // From now on it is stopped for `stop` at the start of every `period`.
  void Stutter(Micros stop, Micros period) {
    host.runs_at = [stop, period, start = network_.Now()](Time time) {
      return time + std::max<Micros>(stop - (time - start) % period, 0);
    };
  }
  void StopFor(Micros stop) {
    host.runs_at = [end = network_.Now() + stop](Time time) { return std::max(time, end); };
  }
  std::size_t connections() const { return server_.connections(); }
  std::size_t registry_followers() const { return registry_.followers(); }

  TimedNetwork::Host host;
  replica::NodeState state;
  Micros cost = 0;     // of a request
  Micros round = 300;  // ReadIndex
  Status refusal;      // of every request, unless OK
  std::string zone;
  std::string padding;
  std::string reply;     // if not empty, in place of its ID
  bool crowded = false;  // by other proxies
  int asked = 0;         // by clients
  int probes = 0;
  bool headers = false;   // its responses begin with one
  bool measures = false;  // state.busy follows its work, as a real node's does

 private:
  void Say() { server_.SendStatus(state); }
  void Report() {
    network_.OnHost(host, network_.Now() + 100 * kMillisecond, [this] {
      const Micros queued = std::max<Micros>(busy_until_ - network_.Now(), 0);
      const Micros percent = (std::exchange(work_, queued) - queued) / kMillisecond;
      if (measures) state.busy = (2 * state.busy + percent + 1) / 3;
      if (crowded) {
        server_.SendStatus(state, links::RequestServer::To::kDue, crowded);
      } else {
        Say();
      }
      Report();
    });
  }

  TimedNetwork& network_;
  links::RegistrySender registry_;
  links::RequestServer server_;
  Time busy_until_ = 0;
  Micros work_ = 0;  // that no report has counted yet
  std::uint64_t last_key_ = 0;
  std::map<std::uint64_t, std::unique_ptr<api::Replier>> pending_;
};

// TimedClusterTest has a proxy loop and three voters, of which the first leads. Learners' IDs
// start at 4.
class TimedClusterTest : public testing::Test {
 protected:
  // What closed-loop clients saw.
  struct Load {
    ReadMode mode = ReadMode::kLinearizable;
    Time end = 0;
    std::vector<Micros> latencies;

    Micros Max() const { return *std::max_element(latencies.begin(), latencies.end()); }
    double ShareOfTimeAbove(Micros limit) const {
      Micros above = 0;
      Micros all = 0;
      for (const Micros latency : latencies) {
        all += latency;
        above += latency > limit ? latency : 0;
      }
      return static_cast<double>(above) / static_cast<double>(all);
    }
  };

  TimedClusterTest() {
    for (int i = 0; i < 3; ++i) Add(NodeRole::kVoter);
  }
  ~TimedClusterTest() override { proxy.reset(); }

  TimedNode& Add(NodeRole role) { return nodes.emplace_back(network, nodes.size() + 1, role); }
  TimedNode& AddLearner() { return Add(NodeRole::kLearner); }
  void AddLearners(int count) {
    for (int i = 0; i < count; ++i) AddLearner();
  }
  TimedNode& Node(std::size_t id) { return nodes[id - 1]; }

  // Registers the nodes that are new.
  void Register() {
    for (TimedNode& node : nodes) {
      if (registry.Find(node.state.id) != nullptr) continue;
      replica::Registration registration;
      registration.id = node.state.id;
      registration.name = std::to_string(node.state.id.value());
      registration.zone = node.zone;
      registration.role = node.state.role;
      registration.peer_urls = {"http://node:" + registration.name};
      std::vector<mvcc::MetaWrite> writes;
      registry.Apply(Index(registry.version() + 1),
                     EncodeRegistryChange(replica::RegistryJoin{registration}), writes);
    }
    for (TimedNode& node : nodes) node.SetRegistry(registry);
  }
  void Start() {
    Register();
    options.pool.upstreams = {{"node", 1}};
    options.metrics = &metrics;
    proxy = std::make_unique<ProxyNode>(network.loop(), network, options);
    proxy->Start();
    proxy->pool().Follow({77});
    network.RunFor(3 * kSecond);
  }

  void Send(api::Method method, const std::string& bytes, ReadMode mode,
            std::unique_ptr<api::Replier> replier) {
    api::Request request;
    request.method = method;
    request.bytes = bytes;
    request.consistency.mode = mode;
    if (mode == ReadMode::kBounded) request.consistency.max_staleness = kSecond;
    proxy->Serve(request, std::move(replier));
  }
  Outcome& Ask(api::Method method, const std::string& bytes) {
    Outcome& outcome = outcomes.emplace_back();
    Send(method, bytes, ReadMode::kLinearizable, std::make_unique<NotingReplier>(outcome));
    return outcome;
  }

  // Each client reads its own key again and again. `meanwhile` runs once they have started.
  Load Read(int clients, Micros duration, ReadMode mode = ReadMode::kLinearizable,
            const std::function<void()>& meanwhile = {}) {
    Load load{mode, network.Now() + duration, {}};
    for (int client = 0; client < clients; ++client) ReadAgain(load, client);
    if (meanwhile) meanwhile();
    network.RunFor(load.end - network.Now());
    while (reading_ > 0) network.RunFor(kMillisecond);
    return load;
  }

  // The node on which a new watch of the range is opened, chosen as Watches does.
  std::uint64_t WatchedAt(std::uint64_t range) {
    Pool& pool = proxy->pool();
    WatchHome home = pool.FindWatchHome(range, {}, /*served=*/false);
    for (; home.wait; home = pool.FindWatchHome(range, {}, /*served=*/false)) {
      network.RunFor(kMillisecond);
    }
    const auto backend = home.backend ? home.backend : pool.Choose({.hash = range});
    return pool.table()[*backend].state.id.value();
  }
  std::uint64_t Total(const std::string& name) {
    return metrics.Total("coppice_proxy_" + name + "_total");
  }

  TimedNetwork network;
  std::deque<TimedNode> nodes;
  replica::Registry registry;
  metrics::Registry metrics;
  ProxyNode::Options options;
  std::unique_ptr<ProxyNode> proxy;
  std::deque<Outcome> outcomes;
  std::function<std::string(int)> request_of = [](int client) { return std::to_string(client); };

 private:
  class Reader final : public api::Replier {
   public:
    explicit Reader(std::function<void()> done) : done_(std::move(done)) {}
    void Ok(std::span<const std::string_view> /*pieces*/, const api::Served& /*served*/) override {
      done_();
    }
    void Fail(const Status& status) override {
      ADD_FAILURE() << status;
      done_();
    }
    void FailNotProposed(const Status& status) override { Fail(status); }
    void Parts(std::uint64_t /*total*/, std::unique_ptr<api::PartSource> /*source*/) override {
      done_();
    }

   private:
    std::function<void()> done_;
  };

  void ReadAgain(Load& load, int client) {
    ++reading_;
    const auto done = [this, &load, client, start = network.Now()] {
      --reading_;
      load.latencies.push_back(network.Now() - start);
      if (network.Now() < load.end) ReadAgain(load, client);
    };
    Send(api::Method::kRange, request_of(client), load.mode, std::make_unique<Reader>(done));
  }

  int reading_ = 0;
};

}  // namespace coppice::proxy
