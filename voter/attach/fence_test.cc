#include "voter/attach/fence.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

class FenceTest : public testing::Test {
 protected:
  using Ids = std::vector<std::uint64_t>;
  static constexpr std::uint64_t kCluster = 7;
  static constexpr std::uint64_t kMember = 0x8e9e05c52164694d;

  FenceTest() { state_.mode = mvcc::AttachMode::kFollowing; }

  static std::uint64_t AlarmOf(std::uint64_t attempt) { return FenceId(kCluster, attempt); }
  void Pass(Micros time) {
    context_.now += time;
    calls_.Expire();
  }
  // Answers the calls so far, with CORRUPT alarms of these members. Returns those that are cleared.
  Ids Answer(const Ids& members) {
    Ids cleared;
    for (const Call& call : std::exchange(context_.out.calls, {})) {
      etcdserverpb::StatusResponse status;
      if (call.method == api::Method::kStatus) {
        for (const auto id : members)
          status.add_errors("memberID:" + std::to_string(id) + " alarm:CORRUPT ");
      }
      if (call.method == api::Method::kAlarm) cleared.push_back(VarintFieldOf(call.request, 2));
      calls_.Take({.id = call.id, .message = status.SerializeAsString()});
    }
    return cleared;
  }
  // Runs one check.
  Ids List(const Ids& members) {
    fence_.Check([this](bool exclusive) { exclusive_ = exclusive; });
    Answer(members);
    Answer(members);
    return Answer(members);
  }

  Options options_;
  Context context_;
  mvcc::Attachment& state_ = context_.replica.state;
  Calls calls_{context_, options_};
  Barrier barrier_{context_, calls_};
  Ids members_{kMember};
  Fence fence_{context_, calls_, barrier_, members_, kCluster};
  bool exclusive_ = false;
};

TEST_F(FenceTest, ADeposedLeaderHoldsWritesAtItsSuccessorsAlarmAndLeavesItUp) {
  EXPECT_TRUE(fence_.MayBeOurs());
  EXPECT_TRUE(List({AlarmOf(1)}).empty());
  EXPECT_TRUE(fence_.MayBeOurs());
  EXPECT_FALSE(fence_.ClearAt(0));

  state_.attempts = 1;
  EXPECT_EQ(List({AlarmOf(1), AlarmOf(2)}), std::vector{AlarmOf(1)});
  EXPECT_TRUE(fence_.MayBeOurs());
}

TEST_F(FenceTest, EtcdsOwnAlarmFailsWritesUntilItIsGoneButStopsNoRead) {
  EXPECT_TRUE(List({kMember, 0}).empty());
  EXPECT_FALSE(fence_.MayBeOurs());
  EXPECT_TRUE(fence_.ClearAt(0));
  List({});
  EXPECT_TRUE(fence_.MayBeOurs());
}

TEST_F(FenceTest, ASlowCheckCountsFromItsStart) {
  EXPECT_FALSE(fence_.ClearAt(0));
  for (const api::Method method : {api::Method::kRange, api::Method::kStatus}) {
    Pass(2 * kSecond);
    EXPECT_FALSE(fence_.ClearAt(0));
    ASSERT_EQ(context_.out.calls.size(), 1U);
    EXPECT_EQ(context_.out.calls[0].method, method);
    Answer({});
  }
  EXPECT_TRUE(fence_.ClearAt(Fence::kClearFor - 1));
  EXPECT_FALSE(fence_.ClearAt(Fence::kClearFor));
}

TEST_F(FenceTest, SteadyReadsNeverWaitAndCostEightChecksASecond) {
  List({});
  std::size_t calls = 0;
  for (int i = 0; i < 1000; ++i) {
    Pass(kMillisecond);
    ASSERT_TRUE(fence_.ClearAt(context_.now));
    calls += context_.out.calls.size();
    Answer({});
  }
  EXPECT_LE(calls, 16U);
}

TEST_F(FenceTest, AnotherClustersFenceStopsReadsUntilItIsGone) {
  for (int second = 0; second < 7; ++second, Pass(kSecond)) {
    EXPECT_TRUE(List({FenceId(8, 1)}).empty());
    EXPECT_FALSE(fence_.ClearAt(0));
    EXPECT_EQ(fence_.MayBeOurs(), second < 5);
    EXPECT_NE(fence_.Problem(), "");
  }
  Answer({});
  Answer({});
  EXPECT_TRUE(fence_.ClearAt(0));
  EXPECT_EQ(fence_.Problem(), "");
}

TEST_F(FenceTest, AClusterWithTheSameIdKeepsItsFence) {
  state_.attempts = 9'000'000;
  EXPECT_TRUE(List({AlarmOf(5'000'000)}).empty());
  EXPECT_FALSE(fence_.ClearAt(0));
}

TEST_F(FenceTest, OnlyAFenceThatStandsAloneIsExclusive) {
  state_ = {.mode = mvcc::AttachMode::kFencing, .attempts = 2};
  for (const Ids& ids :
       {Ids{}, Ids{AlarmOf(1)}, Ids{AlarmOf(2), FenceId(8, 1)}, Ids{AlarmOf(2), kMember}}) {
    List(ids);
    EXPECT_FALSE(exclusive_);
  }
  EXPECT_EQ(List({AlarmOf(1), AlarmOf(2)}), Ids{AlarmOf(1)});
  EXPECT_TRUE(exclusive_);
}

TEST_F(FenceTest, AnAlarmOnItsWayIsNotLifted) {
  state_.attempts = 1;
  fence_.Raise([] {});
  const CallId raise = std::exchange(context_.out.calls, {}).at(0).id;
  List({});
  EXPECT_EQ(fence_.lifted(), 0U);
  calls_.Take({.id = raise});
  List({AlarmOf(1)});
  EXPECT_EQ(fence_.lifted(), 0U);
  List({});
  EXPECT_EQ(fence_.lifted(), 1U);
}

TEST(FenceText, AlarmsAreReadWithAnySpacing) {
  EXPECT_EQ(CorruptMemberIn("memberID: 18446744073709551615  alarm: CORRUPT"), UINT64_MAX);
  EXPECT_EQ(CorruptMemberIn("alarm:CORRUPT "), 0U);
  EXPECT_EQ(CorruptMemberIn("memberID:7 alarm:NOSPACE "), std::nullopt);
  EXPECT_EQ(CorruptMemberIn(""), std::nullopt);
}

}  // namespace
}  // namespace coppice::attach
