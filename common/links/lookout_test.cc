#include "common/links/lookout.h"

#include <gtest/gtest.h>

#include <deque>

#include "common/io/transport/asio_transport.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {
namespace {

constexpr std::uint64_t kOwn = 77;
constexpr std::uint64_t kOther = 78;

// Somebody who answers at an address.
class Node final : public io::ConnectionHandler {
 public:
  Node(io::Loop& loop, NodeRole role, std::uint64_t cluster_id, std::uint64_t replaced)
      : role_(role) {
    io::TransportOptions options;
    options.hello.cluster_id = cluster_id;
    options.hello.replaced_cluster = replaced;
    options.hello.role = role;
    static std::uint64_t last_id = 0;
    options.hello.node_id = ++last_id;
    transport_ = std::make_unique<io::AsioTransport>(
        loop, options, [this](const io::Hello&) -> io::ConnectionHandler* {
          ++asked;
          return this;
        });
    listener_ = std::make_unique<io::PeerListener>(
        loop, options, [this](const io::Hello&) { return transport_.get(); });
    port = *listener_->Listen("127.0.0.1", 0);
  }
  void OnOpen(io::Connection& connection) override {
    const std::string state = replica::EncodeNodeState(State());
    connection.Send({.type = io::FrameType::kNodeState, .stream = {}, .payload = state});
  }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& /*frame*/) override {}
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override {}

  std::uint16_t port = 0;
  int asked = 0;

 private:
  replica::NodeState State() const {
    replica::NodeState state;
    state.role = role_;
    state.ready = role_ == NodeRole::kVoter;
    state.applied = Index(1);
    return state;
  }

  const NodeRole role_;
  std::unique_ptr<io::AsioTransport> transport_;
  std::unique_ptr<io::PeerListener> listener_;
};

class LookoutTest : public testing::Test, public Lookout::Owner {
 protected:
  Node& Add(std::uint64_t cluster_id, std::uint64_t replaced = 0,
            NodeRole role = NodeRole::kVoter) {
    Node& node = nodes_.emplace_back(loop_, role, cluster_id, replaced);
    addresses_.push_back({{"127.0.0.1", node.port}});
    return node;
  }
  // At an address where nobody is any more.
  void AddDead() {
    addresses_.push_back({{"127.0.0.1", nodes_.emplace_back(loop_, NodeRole::kVoter, 1, 0).port}});
    nodes_.pop_back();
  }
  // Until it has found somebody, or has asked `node` three times.
  std::uint64_t Look(const Node& node) {
    const int asked = node.asked;
    rounds_ = 0;
    Lookout lookout(loop_, transport_, own_, {.patience = 0, .every = kMillisecond}, *this);
    loop_.Post([&] { lookout.Start({kOwn}); });
    const std::function<void()> check = [&] {
      if (found_ != 0 || rounds_ > 3 || loop_.now() > began_ + 10 * kSecond) {
        return loop_.Stop();
      }
      loop_.RunAt(loop_.now() + kMillisecond, check);
    };
    began_ = loop_.Refresh();
    loop_.Post(check);
    loop_.Run();
    EXPECT_GT(node.asked, asked);
    return found_;
  }

  Time served_at() const override { return heard_at_; }
  Time log_differed_at() const override { return other_history_at_; }
  // The last round is empty, so that the loop stops with no connection open.
  std::vector<Lookout::Place> Places() const override {
    return ++rounds_ > 3 ? std::vector<Lookout::Place>() : addresses_;
  }
  bool OnReplaced(const Replacement& replacement) override {
    found_ = replacement.cluster_id;
    return true;
  }

  io::Loop loop_{"test"};
  io::AsioTransport transport_{loop_, {}, nullptr};
  OwnLineage own_{kOwn};
  std::deque<Node> nodes_;
  std::vector<Lookout::Place> addresses_;
  Time heard_at_ = 1;
  Time other_history_at_ = 0;
  mutable int rounds_ = 0;
  Time began_ = 0;
  std::uint64_t found_ = 0;
};

TEST_F(LookoutTest, OneThatWasMadeFromItsClusterIsFollowedThoughNobodyElseIsLeft) {
  const Node& survivor = Add(kOther, kOwn);
  AddDead();
  AddDead();
  EXPECT_EQ(Look(survivor), kOther);
}

TEST_F(LookoutTest, ARestoredClusterIsFollowedOnceMostAreThere) {
  const Node& restored = Add(kOther);
  AddDead();
  EXPECT_EQ(Look(restored), 0U);
  Add(kOther);
  EXPECT_EQ(Look(restored), kOther);
}

TEST_F(LookoutTest, AVoterThatStillHasTheOldClusterKeepsTheLearner) {
  const Node& survivor = Add(kOther, kOwn);
  Add(kOwn);
  EXPECT_EQ(Look(survivor), 0U);
}

TEST_F(LookoutTest, ItsOwnClusterMayHaveBegunAnewOnceMostOfItsVotersAreThere) {
  const Node& voter = Add(kOwn);
  EXPECT_EQ(Look(voter), 0U);
  other_history_at_ = 2;
  EXPECT_EQ(Look(voter), kOwn);
  found_ = 0;
  AddDead();
  EXPECT_EQ(Look(voter), 0U) << "the only one that is there may be the one that is wrong";
}

TEST_F(LookoutTest, AnotherLearnerThatWasLeftBehindDoesNot) {
  const Node& survivor = Add(kOther, kOwn);
  Add(kOwn, 0, NodeRole::kLearner);
  EXPECT_EQ(Look(survivor), kOther);
}

TEST_F(LookoutTest, NobodyIsAskedWhileTheLeaderIsHeard) {
  const Node& survivor = Add(kOther, kOwn);
  Lookout lookout(loop_, transport_, own_, {.every = kMillisecond}, *this);
  heard_at_ = loop_.Refresh();
  loop_.Post([&] { lookout.Start({kOwn}); });
  loop_.RunAt(heard_at_ + 20 * kMillisecond, [this] { loop_.Stop(); });
  loop_.Run();
  EXPECT_EQ(survivor.asked, 0);
}

}  // namespace
}  // namespace coppice::links
