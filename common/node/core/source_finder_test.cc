#include "common/node/core/source_finder.h"

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/io/testing/memory_transport.h"
#include "common/links/registry_sender.h"
#include "common/node/testing/test_client.h"

namespace coppice::node {
namespace {

// A node's name gives its role and, in the last letter, its zone.
class SourceFinderTest : public testing::Test, public io::TurnTask {
 protected:
  struct Peer final : io::ConnectionHandler {
    void OnOpen(io::Connection& connection) override {
      ++test->open_;
      status.registry_version = test->registry_.version();
      const std::string bytes = replica::EncodeNodeState(status);
      if (!silent)
        connection.Send({.type = io::FrameType::kNodeState, .stream = {}, .payload = bytes});
    }
    void OnFrame(io::Connection& connection, const io::Frame& frame) override {
      if (sends_registry) test->sender_.OnFollow(connection, frame.payload);
    }
    void OnClosed(io::Connection& connection, const Status& /*reason*/) override {
      --test->open_;
      test->sender_.OnClosed(connection);
    }
    SourceFinderTest* test = nullptr;
    replica::NodeState status;
    bool silent = false;
    bool sends_registry = true;
  };

  SourceFinderTest() {
    known_.self.id = NodeId(99);
    known_.self.zone = "a";
    known_.neighbors = {{"leader-a", 1}};
    for (const char* name : {"leader-a", "voter-b", "voter-a", "learner-b", "learner-a"}) Add(name);
  }
  std::unique_ptr<io::Transport> Join(std::uint64_t id) {
    io::TransportOptions options;
    options.hello.node_id = id;
    return network_.Join(options);
  }
  Peer& Add(const std::string& name) {
    Peer& peer = peers_[name];
    replica::Registration node;
    peer.test = this;
    peer.status.id = node.id = NodeId(peers_.size());
    peer.status.ready = true;
    peer.status.leader = NodeId(1);
    node.name = name;
    node.role = name.starts_with("learner") ? NodeRole::kLearner : NodeRole::kVoter;
    node.zone = name.substr(name.size() - 1);
    node.peer_urls = {"http://" + name + ":1"};
    std::vector<mvcc::MetaWrite> rows;
    const auto outcome = registry_.Apply(
        Index(peers_.size()), replica::EncodeRegistryChange(replica::RegistryJoin{node}), rows);
    sender_.Changed(std::make_shared<const replica::RegistryChanges>(outcome.changes));
    network_.Listen(*far_, name, 1, [&peer](const io::Hello&) { return &peer; });
    return peer;
  }
  void OnTurn(Time /*now*/) override { found_ = finder_.Find(own_registry_, known_); }

  // Returns the sources' names in order. The caller gets only the turns that the finder causes.
  std::string Find() {
    clock_.now += 2 * kSecond;
    loop_.DriveTurn([this] { turns_.Now(); });
    for (waited_ = 0; found_ == nullptr && waited_ < 5 * kSecond; waited_ += kMillisecond) {
      clock_.now += kMillisecond;
      loop_.DriveWake();
      loop_.DriveTurn([this] { network_.DeliverAll(); });
    }
    network_.DeliverAll();
    EXPECT_EQ(open_, 0);
    if (found_ == nullptr) return "no result";
    std::string names;
    for (const api::Url& url : *found_) names += url.host + " ";
    return names;
  }

  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  io::Turns turns_{loop_, *this};
  replica::Registry registry_, own_registry_;
  links::RegistrySender sender_;
  std::map<std::string, Peer> peers_;
  int open_ = 0;
  io::MemoryNetwork network_;
  const std::unique_ptr<io::Transport> near_ = Join(99), far_ = Join(1);
  SnapshotSources::Known known_;
  SourceFinder finder_{turns_, *near_, Rng(1)};
  const std::vector<api::Url>* found_ = nullptr;
  Micros waited_ = 0;
};

TEST_F(SourceFinderTest, ANewNodePrefersItsZoneThenLearnersAndAsksTheLeaderLast) {
  EXPECT_EQ(Find(), "learner-a voter-a learner-b voter-b leader-a ");
  EXPECT_LT(waited_, 10 * kMillisecond);
}

TEST_F(SourceFinderTest, AVoterAsksOnlyVoters) {
  known_.self.role = NodeRole::kVoter;
  EXPECT_EQ(Find(), "voter-a voter-b leader-a ");
}

TEST_F(SourceFinderTest, ReplacesAnOutdatedRegistryAndLeader) {
  Find();  // the sender now has these contents cached
  own_registry_ = registry_;
  known_.neighbors = {{"gone", 1}};
  known_.self.zone = "c";
  known_.leader = Add("voter-c").status.id;
  const std::string names = Find();
  EXPECT_TRUE(names.starts_with("voter-c learner") && names.ends_with("leader-a gone ")) << names;
}

TEST_F(SourceFinderTest, PassesOtherJoinersAndStoppingNodes) {
  for (int i = 0; i < 20; ++i) Add("learner" + std::to_string(i) + "a").status.ready = false;
  peers_["learner-a"].status.draining = true;
  EXPECT_TRUE(Find().starts_with("voter-a learner-b voter-b leader-a "));
}

TEST_F(SourceFinderTest, RecognizesTheLeaderUnderAnotherName) {
  network_.Listen(*far_, "alias", 1, [this](const io::Hello&) { return &peers_["leader-a"]; });
  known_.neighbors = {{"alias", 1}};
  EXPECT_EQ(Find(), "learner-a voter-a learner-b voter-b alias leader-a ");
}

TEST_F(SourceFinderTest, JoinersSpreadOverEqualSources) {
  known_.self.zone = "";
  std::map<std::string, int> first;
  for (int i = 0; i < 60; ++i) ++first[Find().substr(0, 9)];
  EXPECT_NEAR(first["learner-a"], 30, 12);
  EXPECT_EQ(first["learner-a"] + first["learner-b"], 60);
}

TEST_F(SourceFinderTest, WaitsLongerForTheBestSourceThanForAFallback) {
  peers_["voter-a"].silent = true;
  EXPECT_EQ(Find(), "learner-a learner-b voter-b voter-a leader-a ");
  EXPECT_LT(waited_, 100 * kMillisecond);
  peers_["learner-a"].silent = true;
  EXPECT_EQ(Find(), "learner-b voter-b learner-a voter-a leader-a ");
  EXPECT_EQ(waited_ / SourceFinder::kPatience, 1);
}

TEST_F(SourceFinderTest, UsesTheNeighborsIfNoRegistryArrives) {
  known_.neighbors.push_back({"voter-b", 1});
  for (auto& [name, peer] : peers_) peer.sends_registry = false;
  EXPECT_EQ(Find(), "voter-b leader-a ");
  EXPECT_LT(waited_, SourceFinder::kPatience + 10 * kMillisecond);
}

}  // namespace
}  // namespace coppice::node
