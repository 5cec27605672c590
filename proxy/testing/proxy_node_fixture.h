#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "proxy/requests/proxy_node.h"
#include "proxy/testing/fake_cluster.h"

namespace coppice::proxy {

struct Outcome {
  int answers = 0;
  std::string body;
  Status status;
  std::uint64_t total = 0;
  std::unique_ptr<api::PartSource> source;  // of an answer in parts

  // Takes what has come; true once it is all.
  bool Drain() {
    auto next = api::PartSource::Next::kMore;
    while (next == api::PartSource::Next::kMore) next = source->Take(body);
    return next == api::PartSource::Next::kEnd;
  }
};

class NotingReplier final : public api::Replier {
 public:
  explicit NotingReplier(Outcome& outcome) : outcome_(outcome) {}
  void Ok(std::span<const std::string_view> pieces, const api::Served& /*served*/) override {
    ++outcome_.answers;
    for (const std::string_view piece : pieces) outcome_.body += piece;
  }
  void Fail(const Status& status) override {
    ++outcome_.answers;
    outcome_.status = status;
  }
  void FailNotProposed(const Status& status) override { Fail(status); }
  void Parts(std::uint64_t total, std::unique_ptr<api::PartSource> source) override {
    ++outcome_.answers;
    outcome_.total = total;
    outcome_.source = std::move(source);
    outcome_.source->SetReady([] {});
  }

 private:
  Outcome& outcome_;
};

// What watches are told of connections.
struct NotedEvents final : WatchEvents {
  void OnConnectionStale(std::uint64_t connection) override { ++stale[connection]; }
  void OnConnectionFresh(std::uint64_t connection) override { fresh.push_back(connection); }
  bool HasWatches(std::uint64_t connection) const override { return watched.contains(connection); }
  std::map<std::uint64_t, int> stale;
  std::vector<std::uint64_t> fresh;
  std::set<std::uint64_t> watched;
};

// Two voters (the first leads) and two learners, real connections on loopback, all on this thread.
class ProxyNodeTest : public testing::Test {
 protected:
  ProxyNodeTest()
      : leader(loop, 1, NodeRole::kVoter),
        follower(loop, 2, NodeRole::kVoter),
        learner(loop, 8, NodeRole::kLearner),
        other_learner(loop, 9, NodeRole::kLearner) {
    for (FakeBackend* backend : All()) backend->state.leader = NodeId(1);
    io::TransportOptions options;
    options.hello.node_id = 100;
    options.hello.boot_nonce = 100;
    options.hello.role = NodeRole::kProxy;
    transport = std::make_unique<io::AsioTransport>(loop, options,
                                                    [](const io::Hello&) { return nullptr; });
  }
  ~ProxyNodeTest() override {
    proxy.reset();
    for (FakeBackend* backend : All()) backend->Die();
    for (FakeBackend& stranger : strangers) stranger.Die();
    Run([] { return false; }, 20 * kMillisecond);
  }

  std::vector<FakeBackend*> All() { return {&leader, &follower, &learner, &other_learner}; }

  void Start(const std::vector<FakeBackend*>& upstreams) {
    ProxyNode::Options options;
    options.pool.replaced_after = 300 * kMillisecond;
    options.pool.connections = connections;
    options.pool.silence_max = silence_max;
    options.pool.on_replaced = [this](const auto& found) { replaced_by = found.cluster_id; };
    options.memory = &memory;
    options.hedging.burst = 0;  // on the real clock any read may be late
    for (FakeBackend* backend : upstreams) {
      options.pool.upstreams.push_back({"127.0.0.1", backend->port});
    }
    StartWith(options);
    Until([&] { return proxy->pool().usable() == upstreams.size(); });
  }
  void StartWith(const ProxyNode::Options& options) {
    proxy = std::make_unique<ProxyNode>(loop, *transport, options);
    loop.Post([this] {
      proxy->Start();
      proxy->pool().Follow({77});
    });
  }
  // Runs the loop until `done`, at most for `limit`; says whether it was.
  bool Run(std::function<bool()> done, Micros limit = 10 * kSecond) {
    const Time end = io::SystemClock().Now() + limit;
    bool result = false;
    std::function<void()> look = [&] {
      result = done();
      if (result || io::SystemClock().Now() >= end) return loop.Stop();
      loop.RunAt(loop.Refresh() + kMillisecond, look);
    };
    loop.Post(look);
    loop.Run();
    return result;
  }
  // A node of another cluster takes the backend's place.
  void Replace(FakeBackend& backend, std::uint64_t cluster_id) {
    backend.Die();
    strangers.emplace_back(loop, 10 + strangers.size(), NodeRole::kVoter, cluster_id, backend.port);
  }
  void Until(std::function<bool()> done) { ASSERT_TRUE(Run(std::move(done))); }

  Outcome& Ask(api::Method method, std::string bytes, Micros timeout = 10 * kSecond,
               Consistency consistency = {}) {
    Outcome& outcome = outcomes.emplace_back();
    requests.push_back(std::move(bytes));
    api::Request request;
    request.method = method;
    request.bytes = requests.back();
    request.consistency = consistency;
    request.origin = client;
    request.listener_default = listener_default;
    request.deadline = io::SystemClock().Now() + timeout;
    loop.Post([this, request, &outcome] {
      proxy->Serve(request, std::make_unique<NotingReplier>(outcome));
    });
    return outcome;
  }
  Outcome& AskAndWait(api::Method method, std::string bytes) {
    Outcome& outcome = Ask(method, std::move(bytes));
    EXPECT_TRUE(Run([&] { return outcome.answers > 0; }));
    return outcome;
  }
  FakeBackend& Holder() { return learner.held() > 0 ? learner : other_learner; }
  FakeBackend& NotHolder() { return learner.held() > 0 ? other_learner : learner; }

  io::Loop loop{"test"};
  FakeBackend leader;
  FakeBackend follower;
  FakeBackend learner;
  FakeBackend other_learner;
  std::deque<FakeBackend> strangers;
  std::unique_ptr<io::AsioTransport> transport;
  io::Origin client{0, 1, 1000};  // that asks
  const ListenerDefault* listener_default = nullptr;
  std::deque<Outcome> outcomes;
  std::deque<std::string> requests;
  // Fake backends report only when told to, so a slow test would otherwise find them all hung.
  Micros silence_max = 600 * kSecond;
  ConnectionPlanOptions connections;
  Budget memory{16U << 20};
  std::unique_ptr<ProxyNode> proxy;
  std::uint64_t replaced_by = 0;  // the cluster that has taken the place of the proxy's; 0: none
};

}  // namespace coppice::proxy
