#include "common/links/lookout.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <deque>
#include <mutex>

#include "common/io/transport/asio_transport.h"
#include "common/links/cluster_finder.h"
#include "common/links/lineage_transport.h"
#include "common/links/link.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {
namespace {

constexpr std::uint64_t kOwn = 77;
constexpr std::uint64_t kOther = 78;

// Somebody who answers at an address.
class Node final : public io::ConnectionHandler {
 public:
  Node(io::Loop& loop, NodeRole role, std::uint64_t cluster_id, std::uint64_t replaced,
       const io::HostPort& address = {"127.0.0.1", 0})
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
    port = *listener_->Listen(address.host, address.port);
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

// SharedName is a name service in which every name has the same addresses.
class SharedName {
 public:
  void Add(const std::string& ip) {
    const std::lock_guard lock(mutex_);
    ips_.push_back(boost::asio::ip::make_address(ip));
  }
  io::Resolved Lookup() {
    const std::lock_guard lock(mutex_);
    if (!exists) return MakeStatus(StatusCode::kNotFound, "no such name");
    return ips_;
  }

  std::atomic<bool> exists = true;

 private:
  std::mutex mutex_;
  std::vector<boost::asio::ip::address> ips_;
};

class LookoutTest : public testing::Test, public Lookout::Owner {
 protected:
  Node& Add(std::uint64_t cluster_id, std::uint64_t replaced = 0,
            NodeRole role = NodeRole::kVoter) {
    Node& node = nodes_.emplace_back(loop_, role, cluster_id, replaced);
    addresses_.push_back({{"127.0.0.1", node.port}});
    return node;
  }
  // At the next address of the name "voters".
  Node& AddNamed(std::uint64_t cluster_id) {
    const std::string ip = "127.0.0." + std::to_string(nodes_.size() + 1);
    const std::uint16_t port = nodes_.empty() ? 0 : nodes_.front().port;
    Node& node =
        nodes_.emplace_back(loop_, NodeRole::kVoter, cluster_id, 0, io::HostPort{ip, port});
    name_->Add(ip);
    addresses_ = {{{"voters", node.port}, /*upstream=*/true}};
    return node;
  }
  // It runs one step longer, in which the connections that were closed are released.
  void RunUntil(const std::function<bool()>& done) {
    bool ended = false;
    const Time deadline = loop_.Refresh() + 20 * kSecond;
    const std::function<void()> check = [&] {
      if (ended) return loop_.Stop();
      ended = done() || loop_.now() > deadline;
      loop_.RunAt(loop_.now() + kMillisecond, check);
    };
    loop_.Post(check);
    loop_.Run();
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
  std::shared_ptr<SharedName> name_ = std::make_shared<SharedName>();
  io::Resolver resolver_{[name = name_](const std::string&) { return name->Lookup(); }};
  io::AsioTransport transport_{loop_, {}, nullptr, resolver_};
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

TEST_F(LookoutTest, EachAddressOfANameIsAsked) {
  const Node& stray = AddNamed(kOther + 1);
  AddNamed(kOther);
  EXPECT_EQ(Look(stray), 0U);
  AddNamed(kOther);
  EXPECT_EQ(Look(stray), kOther);
}

TEST_F(LookoutTest, ASurveyThatRedialsLooksANameUpAgain) {
  struct Failures final : Survey::Observer {
    void OnProgress() override {}
    void OnUnreachable(const PeerAddress& /*address*/, const Status& reason) override {
      last = MessageOf(reason);
    }
    std::string last;
  } failures;
  const std::uint16_t port = AddNamed(kOther).port;
  AddNamed(kOwn);
  name_->exists = false;
  const Survey survey(loop_, transport_, addresses_, /*redial=*/true, failures);
  RunUntil([&] { return !failures.last.empty(); });
  EXPECT_EQ(failures.last, "cannot reach voters:" + std::to_string(port) + ": no such name");
  name_->exists = true;
  RunUntil([&] { return survey.complete(); });
  const std::vector<Sighting> seen = survey.sightings();
  ASSERT_EQ(seen.size(), 2U);
  EXPECT_EQ(seen[0].cluster_id, kOther);
  EXPECT_EQ(seen[1].cluster_id, kOwn);
}

TEST_F(LookoutTest, AFinderAsksTheUpstreamsThatItsOwnerHasFoundSince) {
  const std::vector<api::Url> corrected = {{"127.0.0.1", Add(kOwn).port}};
  AddDead();
  std::uint64_t found = 0;
  ClusterFinder finder(loop_, transport_, {{"127.0.0.1", addresses_.back().address.port}},
                       {.found = [&](const Affiliation& cluster) { found = cluster.cluster_id; },
                        .look_again = [&] { return corrected; }});
  finder.Start();
  RunUntil([&] { return found != 0; });
  EXPECT_EQ(found, kOwn);
  EXPECT_EQ(finder.upstreams(), corrected);
}

TEST_F(LookoutTest, ALinkMovesPastTheAddressOfANodeThatItsOwnerRefuses) {
  struct Refuser final : Link::Observer {
    void OnUp(Link& link, io::Connection& connection) override {
      clusters.push_back(connection.peer().cluster_id);
      link.Close(MakeStatus(StatusCode::kFailedPrecondition, "refused"));
    }
    void OnFrame(Link& /*link*/, const io::Frame& /*frame*/) override {}
    void OnDown(Link& /*link*/, const Status& /*reason*/) override { ++closed; }
    std::vector<std::uint64_t> clusters;
    int closed = 0;
  } refuser;
  const Node& stray = AddNamed(kOther);
  AddNamed(kOwn);
  LineageTransport transport(
      loop_, own_, NodeRole::kProxy,
      [&](const io::Accept&) {
        return std::make_unique<io::AsioTransport>(loop_, io::TransportOptions(), nullptr,
                                                   resolver_);
      },
      nullptr);
  for (int dial = 1; dial <= 2 && std::ranges::count(refuser.clusters, kOwn) == 0; ++dial) {
    Link link(loop_, transport, {.host = "voters", .port = stray.port, .redial = false}, refuser,
              Rng(0));
    loop_.Post([&] { link.Start(); });
    RunUntil([&] { return refuser.closed == dial; });
  }
  ASSERT_FALSE(refuser.clusters.empty());
  EXPECT_EQ(refuser.clusters.back(), kOwn);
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
