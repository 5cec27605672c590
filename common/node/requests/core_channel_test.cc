// The calls that wait for the core loop, and the methods that run at the leader.
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "common/api/errors.h"
#include "common/mvcc/memory_engine.h"
#include "common/node/io_node.h"
#include "common/node/testing/test_client.h"
#include "common/node/testing/test_ports.h"

namespace coppice::node {
namespace {

// Voter 1, in a cluster with voter 2.
class CoreChannelTest : public testing::Test {
 protected:
  static constexpr std::string_view kVoter2 = "\x08\x02";

  CoreChannelTest() { Elect(NodeId(1)); }
  void Elect(NodeId leader) {
    Members members(2);
    for (std::size_t i = 0; i < members.size(); ++i) {
      members[i].id = NodeId(i + 1);
      members[i].role = NodeRole::kVoter;
    }
    Facts facts;
    facts.node = NodeId(1);
    facts.leader = leader;
    facts.is_leader = leader == facts.node;
    facts.condition.data = Condition::Data::kPresent;
    facts.members = std::make_shared<const Members>(members);
    Turn([&] { node_.FactsChanged(std::make_shared<const Facts>(facts)); });
  }
  void Turn(const std::function<void()>& input = [] {}) {
    loop_.DriveWake();
    loop_.DriveTurn(input);
  }
  Client& Serve(api::Method method, std::string_view bytes) {
    api::Request request;
    request.method = method;
    request.bytes = bytes;
    request.deadline = clock_.now + kSecond;
    Turn([&] { node_.Serve(request, std::make_unique<TestReplier>(clients_.emplace_back())); });
    Turn();
    return clients_.back();
  }
  template <typename Message>
  CallId LastCall() const {
    return std::get<Message>(core_.requests.back()).call;
  }
  void Complete(const CoreReply& reply) {
    Turn([&] { node_.state().core().Complete({reply}); });
  }

  GivenClock clock_;
  io::Loop loop_{"test", clock_};
  std::unique_ptr<mvcc::Store> store_ =
      *mvcc::Store::Open(std::make_unique<mvcc::MemoryEngine>(), {});
  NoCore core_;
  NoForwarder forwarder_;
  std::deque<Client> clients_;
  IoNode node_{loop_, {}, *store_, core_, forwarder_};
};

TEST_F(CoreChannelTest, ALateReplyDoesNotReachTheCallThatReusesItsSlot) {
  const Client& first = Serve(api::Method::kMemberRemove, kVoter2);
  const CallId call = LastCall<MemberQuestion>();
  clock_.now += 2 * kSecond;
  Turn();
  EXPECT_EQ(first.status, api::ToStatus(api::EtcdError::kTimeout));
  const Client& second = Serve(api::Method::kMemberRemove, kVoter2);
  Complete(MemberAnswer{call});
  EXPECT_EQ(first.answers + second.answers, 1);
  EXPECT_FALSE(node_.idle());
  Complete(MemberAnswer{LastCall<MemberQuestion>()});
  EXPECT_EQ(second.answers, 1);
  EXPECT_TRUE(node_.idle());
}

TEST_F(CoreChannelTest, ADefragmentationHasNoDeadlineAndDelaysNoShutdown) {
  const Client& client = Serve(api::Method::kDefragment, "");
  clock_.now += 3600 * kSecond;
  Turn();
  EXPECT_EQ(client.answers, 0);
  EXPECT_TRUE(node_.idle());
  Complete(Completion{LastCall<DefragmentStore>(), MakeStatus(StatusCode::kDataLoss, "disk")});
  EXPECT_EQ(client.status.code(), StatusCode::kDataLoss);
}

TEST_F(CoreChannelTest, ATransferIsAnsweredOnceWhenItsTargetLeads) {
  const Client& client = Serve(api::Method::kMoveLeader, kVoter2);
  Elect(NodeId());
  EXPECT_EQ(client.answers, 0);
  Elect(NodeId(2));
  Elect(NodeId(2));
  EXPECT_EQ(client.answers, 1);
  EXPECT_TRUE(client.status.ok());
}

TEST_F(CoreChannelTest, AFollowerChecksARequestForTheLeaderBeforeItForwardsIt) {
  using enum api::Method;
  Elect(NodeId(2));
  for (const api::Method method :
       {kMemberRemove, kLeaseKeepAlive, kLeaseTimeToLive, kDowngrade, kUserAdd, kReadLeaseAdd}) {
    EXPECT_FALSE(Serve(method, "\xff").status.ok()) << api::FindMethod(method)->name;
  }
  EXPECT_EQ(forwarder_.forwarded, 0);
  for (const api::Method method : {kMemberRemove, kLeaseKeepAlive, kLeaseTimeToLive}) {
    Serve(method, kVoter2);
  }
  EXPECT_EQ(forwarder_.forwarded, 3);
  EXPECT_TRUE(core_.requests.empty());
}

}  // namespace
}  // namespace coppice::node
