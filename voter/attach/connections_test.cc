#include "voter/attach/connections.h"

#include <gtest/gtest.h>

#include <array>
#include <map>
#include <utility>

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
      connections_.Step(/*leads=*/true, 0);
      const Output out = std::exchange(context_.out, {});
      open_.insert(out.connect.begin(), out.connect.end());
      for (const Call& call : out.calls) {
        const std::size_t member = open_.at(call.link);
        due_.emplace(context_.now + latency_[member] + (call.request.empty() ? 0 : disk_[member]),
                     Reply{.id = call.id, .link = call.link});
      }
      for (const LinkId link : out.disconnect) open_.erase(link);
    }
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
  }
}

TEST_F(ConnectionsTest, ASlowDiskIsLeftOnlyForAMuchFasterOne) {
  const Connection& used = connections_.Choose(0);
  disk_ = {12 * kSecond, 2 * kSecond};
  for (int i = 0; i < 150; ++i) {
    RunFor(100 * kMillisecond);
    ASSERT_FALSE(connections_.Overtaken(used, kMargin) || connections_.cut_off());
  }
  disk_[1] = 0;
  RunFor(4 * kSecond);
  EXPECT_TRUE(connections_.Overtaken(used, kMargin));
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
  for (const char* lease : {"a", "a", "b"}) connections_.Renew(lease);
  EXPECT_EQ(context_.out.calls.size(), 2U);
  context_.replica.state.etcd_cluster = 7;
  RunFor(kSecond);
  connections_.Renew("c");
  EXPECT_TRUE(context_.out.calls.empty());
}

TEST_F(ConnectionsTest, AllCloseAfterTheCutover) {
  context_.replica.state.mode = mvcc::AttachMode::kOwn;
  RunFor(kSecond);
  EXPECT_TRUE(open_.empty());
  EXPECT_EQ(connections_.NextDeadline(), kNever);
}

}  // namespace
}  // namespace coppice::attach
