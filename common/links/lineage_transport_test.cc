#include "common/links/lineage_transport.h"

#include <gtest/gtest.h>

#include <string>

#include "common/io/testing/memory_transport.h"
#include "common/replica/testing/lineages.h"
#include "common/replica/version/cluster_version.h"

namespace coppice::links {
namespace {

using replica::Elected;
using replica::Written;

// LineageNode is a process with at most one connection.
struct LineageNode final : io::ConnectionHandler {
  LineageNode(io::Loop& loop, io::MemoryNetwork& network, NodeRole role, std::uint16_t own_port,
              std::uint64_t replaced_cluster = 0)
      : port(own_port),
        transport(
            loop, lineage, role,
            [&](io::Accept accept) {
              io::TransportOptions options;
              options.hello.cluster_id = lineage.cluster_id();
              options.hello.role = role;
              options.hello.replaced_cluster = replaced_cluster;
              options.hello.features |= io::kFeatureLineage;
              auto joined = network.Join(options);
              network.Listen(*joined, "host", port, std::move(accept));
              return joined;
            },
            [this](const io::Hello&) { return this; }) {}

  void OnOpen(io::Connection& opened) override { connection = &opened; }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& frame) override {
    received += frame.payload;
  }
  void OnClosed(io::Connection& /*connection*/, const Status& reason) override {
    connection = nullptr;
    ended = reason.code();
  }

  const std::uint16_t port;
  io::Connection* connection = nullptr;
  std::string received;
  StatusCode ended = StatusCode::kOk;
  OwnLineage lineage{7};
  LineageTransport transport;
};

class LineageTransportTest : public testing::Test {
 protected:
  bool Connects(LineageNode& from, const LineageNode& to) {
    from.connection = nullptr;
    from.transport.Dial(
        "host", to.port, io::ConnectionClass::kRequest, from,
        [&from](const io::DialFailure& failure) { from.ended = failure.status.code(); });
    network_.DeliverAll();
    return from.connection != nullptr;
  }
  void Send(const LineageNode& from, std::string_view payload) {
    from.connection->Send({.type = io::FrameType::kNodeState, .stream = {}, .payload = payload});
    network_.DeliverAll();
  }

  const replica::Lineage image_ = Written(Elected({}, 1), 10);
  io::Loop loop_{"test"};
  io::MemoryNetwork network_;
  LineageNode voter_{loop_, network_, NodeRole::kVoter, 1};
  LineageNode second_voter_{loop_, network_, NodeRole::kVoter, 2};
  LineageNode learner_{loop_, network_, NodeRole::kLearner, 3};
  LineageNode proxy_{loop_, network_, NodeRole::kProxy, 4};
  LineageNode survivor_{loop_, network_, NodeRole::kVoter, 5, /*replaced_cluster=*/6};
};

TEST_F(LineageTransportTest, AConnectionToAnotherHistoryNeverOpens) {
  learner_.lineage.Add(image_);
  voter_.lineage.Add(Elected({}, 2));
  EXPECT_FALSE(Connects(learner_, voter_));
  EXPECT_EQ(learner_.ended, StatusCode::kFailedPrecondition);
}

TEST_F(LineageTransportTest, NoFrameArrivesOnceThePeerHasDiverged) {
  learner_.lineage.Add(Written(image_, 5));
  voter_.lineage.Add(image_);
  ASSERT_TRUE(Connects(learner_, voter_));
  Send(voter_, "behind");
  voter_.lineage.Add(Elected(image_, 2));
  Send(voter_, "foreign");
  EXPECT_EQ(learner_.received, "behind");
  EXPECT_EQ(learner_.ended, StatusCode::kFailedPrecondition);
}

TEST_F(LineageTransportTest, NoFrameArrivesOnceTheDialerHasDiverged) {
  voter_.lineage.Add(Elected(image_, 2));
  ASSERT_TRUE(Connects(learner_, voter_));
  learner_.lineage.Add(Elected(image_, 3));
  Send(voter_, "foreign");
  EXPECT_EQ(learner_.received, "");
}

TEST_F(LineageTransportTest, AProxyKeepsToTheFirstContinuationThatItSees) {
  for (LineageNode* node : {&learner_, &voter_}) {
    node->lineage.Add(image_);
    ASSERT_TRUE(Connects(proxy_, *node));
  }
  learner_.lineage.Add(Written(image_, 1));
  voter_.lineage.Add(Elected(image_, 2));
  Send(learner_, "first");
  Send(voter_, "second");
  EXPECT_EQ(proxy_.received, "first");
  EXPECT_FALSE(Connects(proxy_, voter_));
}

TEST_F(LineageTransportTest, ALaggingNodePassesNoReplyIntoAnotherHistory) {
  proxy_.lineage.Add(Written(image_, 5));
  voter_.lineage.Add(Elected(image_, 2));
  for (LineageNode* lagging : {&learner_, &second_voter_}) {
    lagging->lineage.Add(image_);
    ASSERT_TRUE(Connects(*lagging, voter_));
    ASSERT_TRUE(Connects(proxy_, *lagging));
    voter_.connection->Send({.type = io::FrameType::kReply, .stream = {}, .payload = "reply"});
    network_.DeliverAll();
    ASSERT_EQ(lagging->received, "reply");
    Send(*lagging, "reply");
    EXPECT_EQ(proxy_.received, "");
    EXPECT_EQ(lagging->lineage.Get().last, image_.last);
  }
}

TEST_F(LineageTransportTest, PredecessorsPassFromTheSurvivorToEveryRole) {
  ASSERT_TRUE(Connects(voter_, survivor_));
  EXPECT_EQ(voter_.lineage.forced_from(), 6U);
  ASSERT_TRUE(Connects(learner_, voter_));
  ASSERT_TRUE(Connects(proxy_, learner_));
  EXPECT_EQ(proxy_.lineage.Get().predecessors, replica::Predecessors{6});

  std::string record = replica::EncodeClusterVersion({Term(1)});
  replica::AttachPredecessors(record, {5});
  const EntryPtr entry = Entry::Make(Term(1), Index(1), RecordKind::kControl, record);
  learner_.lineage.Committed({&entry, 1});
  ASSERT_TRUE(Connects(proxy_, learner_));
  EXPECT_EQ(proxy_.lineage.Get().predecessors, (replica::Predecessors{6, 5}));
  EXPECT_EQ(learner_.lineage.forced_from(), 6U) << "the direct one";
}

TEST_F(LineageTransportTest, VotersDoNotCheckEachOther) {
  voter_.lineage.Add(image_);
  second_voter_.lineage.Add(Elected({}, 2));
  EXPECT_TRUE(Connects(voter_, second_voter_));
  EXPECT_EQ(voter_.received, "");
}

}  // namespace
}  // namespace coppice::links
