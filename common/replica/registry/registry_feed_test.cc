#include "common/replica/registry/registry_feed.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/store.h"
#include "common/replica/registry/registry_follower.h"

namespace coppice::replica {
namespace {

using Messages = std::vector<RegistryFeed::Message>;
using Asks = std::vector<RegistryFollower::Ask>;

RegistryChange Join(std::uint64_t id, std::int64_t boot = 100) {
  Registration r;
  r.id = NodeId(id);
  r.name = "n" + std::to_string(id);
  r.client_urls = {"http://host:1"};
  r.boot = boot;
  return RegistryJoin{r};
}

RegistryChange JoinProxy(std::uint64_t id, std::uint64_t name, std::int64_t boot = 100) {
  RegistryChange change = Join(name, boot);
  Registration& r = std::get<RegistryJoin>(change).registration;
  r.id = NodeId(id);
  r.role = NodeRole::kProxy;
  return change;
}

constexpr std::uint64_t kSelf = 30;  // the following proxy, whose name is "n30"

NodeState StatusAt(std::uint64_t version) {
  NodeState state;
  state.registry_version = version;
  return state;
}

// What a partial copy of `registry` must have.
std::string PartOf(const Registry& registry) {
  std::string fields;
  registry.AppendBackends(fields);
  for (const auto& [id, node] : registry.nodes()) {
    const bool own = id == NodeId(kSelf) || node.registration.name == "n30";
    if (own && node.registration.role == NodeRole::kProxy) Registry::AppendNode(node, fields);
  }
  return fields;
}

// A voter or learner: its registry, as its log makes it, and what it tells proxies.
struct Node {
  explicit Node(const RegistryFeed::Options& options = {}) : feed(options) { Restart(); }
  // As after a start: the feed knows nothing of what was before.
  void Restart() { feed.Changed(std::make_shared<const RegistryChanges>(registry.Contents())); }
  void Apply(std::uint64_t index, const RegistryChange& change) {
    std::vector<mvcc::MetaWrite> writes;
    auto outcome = registry.Apply(Index(index), EncodeRegistryChange(change), writes);
    if (!outcome.changed) return;
    feed.Changed(std::make_shared<const RegistryChanges>(std::move(outcome.changes)));
  }
  NodeState Status() const {
    NodeState state = StatusAt(feed.version());
    state.registry_sent = feed.sent_version();
    state.proxies = registry.proxies();
    return state;
  }
  void Take(const RegistryFollower::Ask& ask, Messages& out) {
    if (ask.follow.end) return feed.Leave(ask.connection);
    if (!ask.follow.partial) return feed.Follow(ask.connection, ask.follow.version, out);
    feed.FollowPartially(ask.connection, ask.follow.version, {NodeId(kSelf), ask.follow.name}, out);
  }
  Registry registry;
  RegistryFeed feed;
};

std::size_t BytesOf(const Messages& messages) {
  std::size_t bytes = 0;
  for (const auto& message : messages) {
    for (const std::string& frame : *message.frames) bytes += frame.size();
  }
  return bytes;
}

// Gives what belongs to `connection`; returns how often the copy changed.
int Deliver(Time now, const Messages& messages, std::uint64_t connection, RegistryFollower& to) {
  int changed = 0;
  for (const auto& message : messages) {
    if (message.connection != connection) continue;
    for (const std::string& frame : *message.frames) {
      changed += to.OnFrame(now, connection, frame, &frame != &message.frames->back()) ? 1 : 0;
    }
  }
  return changed;
}

// A proxy's copy that follows one node over connection 1.
struct Followed {
  explicit Followed(const RegistryFeed::Options& options = {}) : node(options) {
    copy.SetOwnName("n30");
  }
  void Ask() {
    Asks asks;
    copy.Poll(now, asks);
    for (const auto& ask : asks) {
      asked.push_back(ask.follow.version);
      Messages out;
      node.Take(ask, out);
      Deliver(now, out, 1, copy);
    }
  }
  void Begin() {
    copy.Heard(now, 1, node.Status());
    Ask();
  }
  Messages Changes() {
    Messages out;
    node.feed.SendChanges(out);
    return out;
  }
  bool Same() const {
    return copy.registry().Contents().Frame() == node.registry.Contents().Frame();
  }
  Time now = 100 * kSecond;
  Node node;
  RegistryFollower copy{Rng(1), /*proxies_max=*/4};
  std::vector<std::uint64_t> asked;
};

TEST(RegistryFeed, TheWholeContentsComeOnceThenChanges) {
  Followed f;
  for (std::uint64_t id = 1; id <= 1000; ++id) f.node.Apply(id, Join(id));
  f.Begin();
  ASSERT_TRUE(f.Same());
  EXPECT_TRUE(f.Changes().empty()) << "it has all that there is";
  f.node.Apply(1001, Join(7, 200));
  f.node.Apply(1002, RegistryRemove{NodeId(8), "broken disk"});
  f.node.Apply(1003, Join(2000));
  const Messages changes = f.Changes();
  EXPECT_EQ(changes.size(), 1U) << "what comes together leaves together";
  EXPECT_LT(BytesOf(changes), 250U);
  EXPECT_EQ(Deliver(f.now, changes, 1, f.copy), 1);
  EXPECT_TRUE(f.Same());
  EXPECT_EQ(f.asked, (std::vector<std::uint64_t>{0}));
}

TEST(RegistryFeed, WhatSeveralNeedIsEncodedOnce) {
  Node node;
  node.Apply(1, Join(1));
  Messages out;
  for (std::uint64_t connection = 1; connection <= 3; ++connection) {
    node.feed.Follow(connection, 0, out);
  }
  ASSERT_EQ(out.size(), 3U);
  EXPECT_EQ(out[0].frames, out[2].frames);
  node.feed.Leave(3);
  out.clear();
  node.Apply(2, Join(2));
  node.feed.SendChanges(out);
  ASSERT_EQ(out.size(), 2U);
  EXPECT_EQ(out[0].frames, out[1].frames);
}

TEST(RegistryFeed, WhoIsFurtherBehindThanItRemembersGetsTheWhole) {
  Node node({.history_bytes = 1000});
  for (std::uint64_t id = 1; id <= 50; ++id) node.Apply(id, Join(id));
  Messages out;
  node.feed.Follow(1, 49, out);
  ASSERT_EQ(out.size(), 1U);
  EXPECT_LT(BytesOf(out), 100U);
  out.clear();
  node.feed.Follow(2, 10, out);
  Registry copy;
  ASSERT_TRUE(copy.Update(out.front().frames->front()));
  EXPECT_EQ(copy.Contents().Frame(), node.registry.Contents().Frame());
}

TEST(RegistryFeed, WhoIsAheadOfThisNodeGetsWhatFollows) {
  Node node;
  node.Apply(1, Join(1));
  Messages out;
  node.feed.Follow(1, 5, out);
  node.Apply(5, Join(2));
  node.feed.SendChanges(out);
  EXPECT_TRUE(out.empty());
  node.Apply(6, Join(3));
  node.feed.SendChanges(out);
  ASSERT_EQ(out.size(), 1U);
  EXPECT_LT(BytesOf(out), 100U);
}

TEST(RegistryFeed, LargeContentsCountOnceAllTheirFramesAreThere) {
  Followed f({.frame_bytes = 500});
  for (std::uint64_t id = 1; id <= 100; ++id) f.node.Apply(id, Join(id));
  f.copy.Heard(f.now, 1, StatusAt(100));
  Asks asks;
  f.copy.Poll(f.now, asks);
  Messages out;
  f.node.feed.Follow(1, 0, out);
  const std::vector<std::string>& frames = *out.front().frames;
  ASSERT_GT(frames.size(), 5U);
  for (const std::string& frame : frames) {
    EXPECT_LT(frame.size(), 600U);
    EXPECT_TRUE(f.copy.registry().nodes().empty());
    f.copy.OnFrame(f.now, 1, frame, &frame != &frames.back());
  }
  EXPECT_TRUE(f.Same());
}

TEST(RegistryFollower, WhatDoesNotFollowIsRefusedAndTheWholeAskedForOnce) {
  for (const bool malformed : {false, true}) {
    Followed f;
    f.node.Apply(1, Join(1));
    f.Begin();
    f.node.Apply(2, Join(2));
    f.Changes();  // lost
    f.node.Apply(3, Join(3));
    f.node.Apply(4, Join(4));
    std::string frame = f.Changes().front().frames->front();
    if (malformed) frame = "\xff\xff";
    EXPECT_FALSE(f.copy.OnFrame(f.now, 1, frame, false));
    EXPECT_FALSE(f.copy.OnFrame(f.now, 1, frame, false)) << "was on its way";
    EXPECT_EQ(f.copy.registry().version(), 1U);
    f.Ask();
    f.Ask();
    EXPECT_TRUE(f.Same());
    EXPECT_EQ(f.asked, (std::vector<std::uint64_t>{0, 0}));
  }
}

TEST(RegistryFollower, GoesOnFromAnotherConnectionWhenItsOwnIsLostOrLate) {
  Followed f;
  f.node.Apply(1, Join(1));
  f.Begin();
  f.copy.Heard(f.now, 2, StatusAt(1));
  f.copy.Lost(1);
  Asks asks;
  f.copy.Poll(f.now, asks);
  ASSERT_EQ(asks.size(), 1U);
  EXPECT_EQ(asks[0].connection, 2U);
  EXPECT_EQ(asks[0].follow.version, 1U);

  f.copy.Heard(f.now, 3, StatusAt(5));
  asks.clear();
  f.copy.Poll(f.now + kSecond, asks);
  EXPECT_TRUE(asks.empty()) << "it may be on its way";
  f.copy.Poll(f.now + 2 * kSecond, asks);
  ASSERT_EQ(asks.size(), 2U);
  EXPECT_EQ(asks[0].connection, 2U);
  EXPECT_TRUE(asks[0].follow.end);
  EXPECT_EQ(asks[1].connection, 3U);
  EXPECT_FALSE(asks[1].follow.end);
}

// A proxy among a thousand, with one learner.
class PartialCopy : public testing::Test {
 protected:
  PartialCopy() {
    Apply(Join(5000));
    for (std::uint64_t id = 1; id <= 1000; ++id) Apply(JoinProxy(id, id));
    f.Changes();
    f.Begin();
  }
  void Apply(const RegistryChange& change) { f.node.Apply(++index, change); }
  // Returns the bytes that the node has sent.
  std::size_t Tick() {
    f.now += 100 * kMillisecond;
    const Messages changes = f.Changes();
    Deliver(f.now, changes, 1, f.copy);
    f.Begin();
    return BytesOf(changes);
  }
  const Registry& copy() const { return f.copy.registry(); }

  Followed f;
  std::uint64_t index = 0;
};

TEST_F(PartialCopy, OtherProxiesChangesCostNothing) {
  EXPECT_EQ(copy().nodes().size(), 2U);
  for (std::uint64_t id = 100; id < 200; ++id) {
    Apply(JoinProxy(id + 2000, id, 200));
    EXPECT_EQ(Tick(), 0U);
  }
  EXPECT_EQ(f.copy.version(), index);
  EXPECT_EQ(f.asked.size(), 1U) << "the source was never taken for late";
}

TEST_F(PartialCopy, HasLearnersBansItsOwnRecordAndItsNamesake) {
  for (const RegistryChange& change :
       {Join(5001), RegistryChange(RegistryRemove{NodeId(7), "gone"}), JoinProxy(3000, kSelf, 200),
        RegistryChange(RegistryExpire{NodeId(3000), index + 3}), JoinProxy(kSelf, kSelf)}) {
    Apply(change);
    EXPECT_LT(Tick(), 150U);
    EXPECT_EQ(copy().version(), index);
    EXPECT_EQ(PartOf(copy()), PartOf(f.node.registry));
    EXPECT_LE(copy().proxies(), 1U);
  }
}

TEST_F(PartialCopy, IsCompleteForAWhileOnceThatIsNeeded) {
  f.copy.NeedComplete(f.now);
  Tick();
  EXPECT_TRUE(f.Same());
  Apply(JoinProxy(3000, 3000));
  Tick();
  EXPECT_TRUE(f.Same());
  EXPECT_TRUE(f.copy.many_proxies());
  f.now += RegistryFollower::kCompleteFor;
  Tick();
  EXPECT_EQ(copy().nodes().size(), 2U);
}

TEST_F(PartialCopy, IsNotReplacedByOlderContents) {
  Messages out;
  f.node.feed.Follow(2, 0, out);  // the feed keeps these contents
  f.node.feed.Leave(2);
  Apply(Join(5001));
  Tick();
  f.copy.NeedComplete(f.now);
  Asks asks;
  f.copy.Poll(f.now, asks);
  out.clear();
  f.node.Take(asks.at(0), out);
  ASSERT_EQ(out.size(), 2U);
  EXPECT_EQ(Deliver(f.now, {out[0]}, 1, f.copy), 0);
  EXPECT_EQ(Deliver(f.now, {out[1]}, 1, f.copy), 1);
  EXPECT_TRUE(f.Same());
}

TEST_F(PartialCopy, DoesNotReplaceACompleteOneThatIsNeededAgain) {
  f.copy.NeedComplete(f.now);
  Tick();
  f.now += RegistryFollower::kCompleteFor;
  Asks asks;
  f.copy.Poll(f.now, asks);
  Messages on_its_way;
  f.node.Take(asks.at(0), on_its_way);
  f.copy.NeedComplete(f.now);
  f.Ask();
  EXPECT_EQ(Deliver(f.now, on_its_way, 1, f.copy), 0);
  EXPECT_TRUE(f.Same());
}

// Three nodes that apply the same log, each at its pace, restart, and lose connections with all
// that is on its way; a proxy that follows one of them at a time.
class FollowedCluster {
 public:
  explicit FollowedCluster(std::uint64_t seed) : rng_(seed), copy_(Rng(seed + 1), seed % 8) {
    copy_.SetOwnName("n30");
    for (std::size_t i = 0; i < nodes_.size(); ++i) Connect(i);
  }

  void Run() {
    for (int step = 0; step < 400; ++step) Step();
    for (std::size_t i = 0; i < nodes_.size(); ++i) Advance(i, log_.size());
    for (int i = 0; i < 100; ++i) Turn();
    EXPECT_EQ(copy_.version(), nodes_[0].registry.version());
    EXPECT_EQ(PartOf(copy_.registry()), PartOf(nodes_[0].registry));
    copy_.NeedComplete(now_);
    for (int i = 0; i < 100; ++i) Turn();
    EXPECT_EQ(copy_.registry().Contents().Frame(), nodes_[0].registry.Contents().Frame());
  }

 private:
  void Step() {
    const std::size_t i = rng_.Below(nodes_.size());
    switch (rng_.Below(10)) {
      case 0:
        Connect(i);
        break;
      case 1:
        nodes_[i].Restart();
        Connect(i);
        break;
      case 2:
      case 3:
        Advance(i, applied_[i] + rng_.Below(4));
        break;
      case 4:
        log_.push_back(rng_.Chance(0.3)
                           ? RegistryChange(RegistryRemove{NodeId(rng_.Below(40)), "r"})
                           : Join(1 + rng_.Below(40), static_cast<int>(log_.size())));
        break;
      case 5:
        log_.push_back(
            JoinProxy(25 + rng_.Below(20), 25 + rng_.Below(20), static_cast<int>(log_.size())));
        break;
      case 6:  // for up to a second
        copy_.NeedComplete(now_ - RegistryFollower::kCompleteFor + rng_.Between(0, kSecond));
        break;
      default:
        Turn();
    }
  }
  void Connect(std::size_t i) {
    if (connections_[i] != 0) copy_.Lost(connections_[i]);
    nodes_[i].feed.Leave(connections_[i]);
    connections_[i] = ++last_connection_;
  }
  void Advance(std::size_t i, std::size_t to) {
    for (; applied_[i] < std::min(to, log_.size()); ++applied_[i]) {
      nodes_[i].Apply(applied_[i] + 1, log_[applied_[i]]);
    }
  }
  void Turn() {
    now_ += 100 * kMillisecond;
    Asks asks;
    copy_.Poll(now_, asks);
    for (std::size_t i = 0; i < nodes_.size(); ++i) {
      Messages out;
      for (const auto& ask : asks) {
        if (ask.connection == connections_[i]) nodes_[i].Take(ask, out);
      }
      nodes_[i].feed.SendChanges(out);
      Deliver(now_, out, connections_[i], copy_);
      copy_.Heard(now_, connections_[i], nodes_[i].Status());
    }
  }

  Rng rng_;
  Time now_ = 1000 * kSecond;
  std::vector<RegistryChange> log_;
  std::array<Node, 3> nodes_{
      Node({.history_bytes = 2000, .frame_bytes = 300, .backend_changes = 4}), Node(), Node()};
  std::array<std::size_t, 3> applied_{};
  std::array<std::uint64_t, 3> connections_{};
  std::uint64_t last_connection_ = 0;
  RegistryFollower copy_;
};

TEST(RegistryFollower, EndsWithWhatTheClusterHasWhateverIsLost) {
  for (std::uint64_t seed = 1; seed <= 200; ++seed) {
    SCOPED_TRACE(seed);
    FollowedCluster(seed).Run();
    if (testing::Test::HasFailure()) return;
  }
}

}  // namespace
}  // namespace coppice::replica
