#include "voter/attach/connections.h"

#include <gtest/gtest.h>

#include <array>
#include <map>
#include <string>
#include <utility>

#include "common/auth/testing/test_rules.h"
#include "etcd/rpc.pb.h"
#include "voter/attach/relay.h"

namespace coppice::attach {
namespace {

class ConnectionsTest : public ::testing::Test {
 protected:
  static constexpr Micros kHung = 1000 * kSecond;
  static constexpr Micros kMargin = 500 * kMillisecond;

  // Each member answers every call after its latency.
  void RunFor(Micros duration) {
    for (const Time end = context_.now + duration; context_.now < end;) {
      context_.now += 10 * kMillisecond;
      std::vector<Reply> replies;
      while (!due_.empty() && due_.begin()->first <= context_.now) {
        replies.push_back(due_.extract(due_.begin()).mapped());
      }
      connections_.Take(replies);
      relay_.Step(std::exchange(confirmed_, {}), nullptr);
      connections_.Step(leads_, 0);
      const Output out = std::exchange(context_.out, {});
      if (out.confirm && has_quorum_) confirmed_.push_back({*out.confirm, Index()});
      for (const auto& answer : out.answers) ++(answer.again ? repeated_ : renewed_);
      open_.insert(out.connect.begin(), out.connect.end());
      for (const Call& call : out.calls) {
        const std::size_t member = open_.at(call.link);
        if (leaderless_[member] && call.needs_leader) {
          due_.emplace(context_.now, Reply{.id = call.id,
                                           .status = api::ToStatus(api::EtcdError::kNoLeader),
                                           .link = call.link});
          continue;
        }
        const bool uses_disk = !call.request.empty() || call.method == api::Method::kAlarm;
        due_.emplace(context_.now + latency_[member] + (uses_disk ? disk_[member] : 0),
                     Reply{.id = call.id, .message = ResponseOf(member, call), .link = call.link});
      }
      for (const LinkId link : out.disconnect) open_.erase(link);
    }
  }
  std::string ResponseOf(std::size_t member, const Call& call) {
    if (call.method == api::Method::kAuthStatus) return {};
    if (call.method == api::Method::kAlarm) {
      etcdserverpb::AlarmResponse alarms;
      if (fenced_[0] || fenced_[1]) alarms.add_alarms()->set_alarm(etcdserverpb::CORRUPT);
      return alarms.SerializeAsString();
    }
    etcdserverpb::MemberListResponse list;
    list.mutable_header()->set_member_id(member + 1);
    for (std::uint64_t id = 1; id <= members_[member]; ++id) list.add_members()->set_id(id);
    if (call.method != api::Method::kStatus) return list.SerializeAsString();
    ++polled_;
    etcdserverpb::StatusResponse status;
    *status.mutable_header() = list.header();
    if (fenced_[member]) status.add_errors("memberID:77 alarm:CORRUPT");
    return status.SerializeAsString();
  }
  // An empty request does not wait for the disk.
  void Renew(std::string request = {}) {
    Connection& connection = connections_.Choose(0);
    relay_.Renew(connection, {{}, api::Method::kLeaseKeepAlive, std::move(request), kNever});
  }
  static Options TwoMembers() {
    Options options;
    options.endpoints = {"a", "b"};
    return options;
  }
  void SetUp() override { RunFor(kSecond); }

  Context context_;
  const Options options_ = TwoMembers();
  Connections connections_{context_, options_};
  std::array<Micros, 2> latency_{};
  std::array<Micros, 2> disk_{};  // is added for linearizable calls
  std::array<bool, 2> fenced_{};
  std::array<bool, 2> leaderless_{};
  std::array<std::uint64_t, 2> members_{2, 2};  // that each lists
  Relay relay_{context_, kSecond};
  bool leads_ = true;
  bool has_quorum_ = true;
  std::vector<Round> confirmed_;
  int polled_ = 0;
  int renewed_ = 0;
  int repeated_ = 0;
  std::map<LinkId, std::size_t> open_;
  std::multimap<Time, Reply> due_;
};

TEST_F(ConnectionsTest, AHungMemberIsOvertakenAndAvoided) {
  const Connection& used = connections_.Choose(0);
  latency_[0] = kHung;
  RunFor(1100 * kMillisecond);
  EXPECT_TRUE(connections_.Overtaken(used, kMargin));
  RunFor(kSecond);
  EXPECT_EQ(connections_.Choose(0).endpoint, 1U);
  EXPECT_FALSE(connections_.cut_off());
}

TEST_F(ConnectionsTest, MembersThatAreAllSlowAreOnlySlow) {
  const Connection& used = connections_.Choose(0);
  latency_.fill(3 * kSecond);
  for (int i = 0; i < 200; ++i) {
    RunFor(100 * kMillisecond);
    ASSERT_FALSE(connections_.Overtaken(used, kMargin));
    ASSERT_FALSE(i > 35 && connections_.cut_off());
    ASSERT_TRUE(i < 65 || connections_.AnyPrompt());
  }
}

TEST_F(ConnectionsTest, AnOutageDoesNotHideTheNextOne) {
  latency_.fill(4 * kSecond);
  RunFor(kSecond);
  latency_.fill(kHung);
  RunFor(3500 * kMillisecond);
  EXPECT_TRUE(connections_.AnyPrompt());
  RunFor(kSecond);
  EXPECT_FALSE(connections_.AnyPrompt());
  EXPECT_FALSE(connections_.cut_off());
}

TEST_F(ConnectionsTest, ASlowDiskIsLeftOnlyForAMuchFasterOne) {
  const Connection& used = connections_.Choose(0);
  disk_ = {8 * kSecond, 2 * kSecond};
  for (int i = 0; i < 150; ++i) {
    RunFor(100 * kMillisecond);
    ASSERT_FALSE(connections_.Overtaken(used, kMargin) || connections_.cut_off());
  }
  disk_[1] = 0;
  RunFor(4 * kSecond);
  EXPECT_TRUE(connections_.Overtaken(used, kMargin));
}

TEST_F(ConnectionsTest, OnlyAMemberNearItsTimeoutIsLeftForAFasterLeader) {
  const Connection& follower = connections_.Choose(0);
  const Connection& leader = connections_.Choose(1);
  context_.etcd_leader = leader.member;
  disk_ = {6 * kSecond, 2 * kSecond};
  RunFor(4 * kSecond);
  EXPECT_EQ(connections_.FasterLeader(follower, kMargin), nullptr);
  RunFor(2 * kSecond);
  EXPECT_EQ(connections_.FasterLeader(follower, kMargin), &leader);
  disk_[1] = kHung;
  RunFor(9 * kSecond);
  EXPECT_EQ(connections_.FasterLeader(follower, kMargin), nullptr);
  EXPECT_EQ(connections_.FasterLeader(leader, kMargin), nullptr);
}

TEST_F(ConnectionsTest, AFollowerTrustsItsRulesWhileAuthenticationIsAsInEtcd) {
  auth::TestRules ours;
  leads_ = false;
  context_.replica.state.mode = mvcc::AttachMode::kFollowing;
  context_.replica.rules = ours.now;
  RunFor(6 * kSecond);
  EXPECT_GT(context_.rules_trusted_until, context_.now);
  ours.Apply(auth::RootAndAlice());
  context_.replica.rules = ours.now;
  RunFor(6 * kSecond);
  EXPECT_EQ(context_.rules_trusted_until, 0);
}

TEST_F(ConnectionsTest, SilentConnectionsAreReplaced) {
  latency_.fill(kHung);
  RunFor(2 * kSecond);
  EXPECT_TRUE(connections_.cut_off());
  latency_.fill(0);
  RunFor(2 * Connections::kSilenceMax);
  EXPECT_FALSE(connections_.cut_off());
  EXPECT_EQ(open_.size(), 2U);
}

TEST_F(ConnectionsTest, AnotherClusterDoesNotCountAsReached) {
  context_.replica.state.etcd_cluster = 7;
  RunFor(kSecond);
  EXPECT_TRUE(connections_.cut_off());
}

TEST_F(ConnectionsTest, AWriteInFlightOutlivesAGoAway) {
  Connection& used = connections_.Choose(0);
  const LinkId link = used.link;
  bool answered = false;
  latency_[0] = 2 * kSecond;
  used.calls.Start({.method = api::Method::kPut}, kNever,
                   [&](const Reply& reply) { answered = reply.status.ok(); });
  due_.emplace(0, Reply{.status = MakeStatus(StatusCode::kUnavailable, "closing"),
                        .unsent = true,
                        .link = link});
  RunFor(kSecond);
  EXPECT_NE(connections_.Choose(0).link, link);
  RunFor(2 * kSecond);
  EXPECT_TRUE(answered);
  EXPECT_FALSE(open_.contains(link));
}

TEST_F(ConnectionsTest, RenewalsArePacedAndGoOnlyToTheAttachedCluster) {
  const auto ignore = [](const Reply& /*reply*/) {};
  for (const char* lease : {"a", "a", "b"}) connections_.Renew(lease, 0, ignore);
  EXPECT_EQ(context_.out.calls.size(), 4U);
  context_.replica.state.etcd_cluster = 7;
  RunFor(kSecond);
  connections_.Renew("c", 0, ignore);
  EXPECT_TRUE(context_.out.calls.empty());
}

TEST_F(ConnectionsTest, OnePollAnswersAKeepAliveWhileLinearizableReadsHang) {
  disk_.fill(kHung);
  Renew();
  RunFor(2 * kSecond);
  EXPECT_EQ(renewed_, 1);
  EXPECT_EQ(polled_, 2);
}

TEST_F(ConnectionsTest, AFenceThatOnlyAnotherMemberHasAppliedHoldsAKeepAlive) {
  fenced_[1] = true;
  Renew();
  RunFor(2 * kSecond);
  EXPECT_EQ(renewed_, 0);
}

TEST_F(ConnectionsTest, AMemberWithoutALeaderIsOvertakenOnlyIfAnotherHasOne) {
  const Connection& used = connections_.Choose(0);
  leaderless_.fill(true);
  RunFor(5 * kSecond);
  EXPECT_FALSE(connections_.Overtaken(used, kMargin));
  leaderless_[1] = false;
  RunFor(kMargin);
  EXPECT_FALSE(connections_.Overtaken(used, kMargin));
  RunFor(2 * kSecond);
  EXPECT_TRUE(connections_.Overtaken(used, kMargin));
  leaderless_[0] = false;
  RunFor(kSecond);
  EXPECT_FALSE(connections_.Overtaken(used, kMargin));
}

TEST_F(ConnectionsTest, AnotherClusterIsNotPolled) {
  context_.replica.state.etcd_cluster = 7;
  RunFor(kSecond);
  EXPECT_FALSE(connections_.CanPoll());
}

TEST_F(ConnectionsTest, APollNeedsEveryMemberThatAnyMemberLists) {
  EXPECT_TRUE(connections_.CanPoll());
  disk_.fill(kHung);
  Renew();
  RunFor(100 * kMillisecond);
  members_[1] = 3;
  RunFor(2 * kSecond);
  members_[1] = 2;
  latency_[1] = kHung;
  RunFor(2 * kSecond);
  EXPECT_EQ(renewed_, 0);
  EXPECT_FALSE(connections_.CanPoll());
}

TEST_F(ConnectionsTest, WithAMemberDownAListOfAlarmsAnswersAKeepAliveUnlessItHasAFence) {
  latency_ = {2 * kSecond, kHung};
  RunFor(5 * kSecond);
  Renew();
  RunFor(3 * kSecond);
  EXPECT_EQ(renewed_, 1);
  fenced_[1] = true;
  RunFor(Fence::kNotice);
  Renew();
  RunFor(10 * kSecond);
  EXPECT_EQ(renewed_, 1);
}

TEST_F(ConnectionsTest, ASlowKeepAliveSettlesForProofAsOfItsRequest) {
  disk_[0] = 2 * kSecond;
  Renew("slow");
  RunFor(kSecond);
  latency_[1] = kHung;
  RunFor(2 * kSecond);
  EXPECT_EQ(renewed_, 1);
}

TEST_F(ConnectionsTest, ASlowKeepAliveIsHeldOnceAFenceIsSeen) {
  disk_[0] = 2 * kSecond;
  Renew("slow");
  RunFor(kSecond);
  fenced_[1] = true;
  RunFor(3 * kSecond);
  EXPECT_EQ(renewed_, 0);
}

TEST_F(ConnectionsTest, AKeepAliveThatOutlivesASessionStillNeedsRaft) {
  has_quorum_ = false;
  Renew();
  RunFor(kSecond);
  relay_.SessionEnded();
  RunFor(kSecond);
  EXPECT_EQ(renewed_ + repeated_, 0);
  relay_.WithdrawRenewals();
  RunFor(kSecond);
  EXPECT_EQ(repeated_, 1);
}

TEST_F(ConnectionsTest, AnotherMemberAnswersALateKeepAliveAndItsEarlierCopiesOnce) {
  disk_[0] = 4 * kSecond;
  Connection& slow = connections_.Choose(0);
  const auto renew = [&](const char* lease) {
    relay_.Renew(slow, {{}, api::Method::kLeaseKeepAlive, lease, kNever});
  };
  renew("a");
  RunFor(1100 * kMillisecond);
  renew("a");
  renew("b");
  relay_.Hedge(connections_);
  renew("a");
  RunFor(kSecond);
  EXPECT_EQ(renewed_, 2);
  RunFor(4 * kSecond);
  EXPECT_EQ(renewed_ + repeated_, 4);
}

TEST_F(ConnectionsTest, AllCloseAfterTheCutover) {
  context_.replica.state.mode = mvcc::AttachMode::kOwn;
  RunFor(kSecond);
  EXPECT_TRUE(open_.empty());
  EXPECT_EQ(connections_.NextDeadline(), kNever);
}

}  // namespace
}  // namespace coppice::attach
