#include "voter/attach/fence.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

class FenceTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kCluster = 7;

  // The member ID under which any leader of this cluster raises the alarm of that attempt.
  std::uint64_t AlarmOf(std::uint64_t attempt) {
    Context context;
    context.replica.state.attempts = attempt;
    Calls calls(context, options_);
    Fence(context, calls, kCluster).Raise([] {});
    return MemberOf(context.out.calls.at(0));
  }
  // Lets etcd list CORRUPT alarms of these members, and returns those that the fence clears.
  std::vector<std::uint64_t> List(const std::vector<std::uint64_t>& members) {
    etcdserverpb::AlarmResponse list;
    for (const std::uint64_t member : members) {
      etcdserverpb::AlarmMember& alarm = *list.add_alarms();
      alarm.set_memberid(member);
      alarm.set_alarm(etcdserverpb::CORRUPT);
    }
    fence_.ClearAborted();
    const Call asked = std::exchange(context_.out.calls, {}).at(0);
    calls_.Take({.id = asked.id, .message = list.SerializeAsString()});
    std::vector<std::uint64_t> cleared;
    for (const Call& call : std::exchange(context_.out.calls, {}))
      cleared.push_back(MemberOf(call));
    return cleared;
  }
  static std::uint64_t MemberOf(const Call& call) {
    etcdserverpb::AlarmRequest request;
    EXPECT_TRUE(request.ParseFromString(call.request));
    return request.memberid();
  }

  Options options_;
  Context context_;
  Calls calls_{context_, options_};
  Fence fence_{context_, calls_, kCluster};
};

TEST_F(FenceTest, ADeposedLeaderHoldsWritesAtItsSuccessorsAlarmAndLeavesItUp) {
  context_.replica.state.mode = mvcc::AttachMode::kFollowing;
  EXPECT_TRUE(fence_.MayBeOurs());
  EXPECT_TRUE(List({AlarmOf(1)}).empty());
  EXPECT_TRUE(fence_.MayBeOurs());

  context_.replica.state.attempts = 1;
  EXPECT_EQ(List({AlarmOf(1), AlarmOf(2)}), std::vector{AlarmOf(1)});
  EXPECT_TRUE(fence_.MayBeOurs());
}

TEST_F(FenceTest, EtcdsOwnAlarmFailsWritesUntilItIsGone) {
  EXPECT_TRUE(List({0x8e9e05c52164694d}).empty());
  EXPECT_FALSE(fence_.MayBeOurs());
  List({});
  EXPECT_TRUE(fence_.MayBeOurs());
}

}  // namespace
}  // namespace coppice::attach
