#include "voter/attach/monitor.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

std::string CorruptAlarmEntry(bool activate) {
  return mvcc::EncodeCommand(mvcc::AlarmOp{activate, kEtcdAlarmId, mvcc::AlarmType::kCorrupt},
                             {mvcc::Actor::Kind::kCluster});
}

class MonitorTest : public testing::Test {
 protected:
  void ReportCorrupt(mvcc::AttachMode mode) {
    context_.replica.state.mode = mode;
    context_.now += Monitor::kInterval;
    calls_.Expire();
    monitor_.Step(log_);
    etcdserverpb::StatusResponse status;
    status.set_dbsizequota(1);
    status.add_errors("memberID:7 alarm:CORRUPT ");
    calls_.Take({.id = context_.out.calls.back().id, .message = status.SerializeAsString()});
    monitor_.Step(log_);
  }

  Options options_;
  Context context_;
  Calls calls_{context_, options_};
  Proposer log_{context_};
  Monitor monitor_{context_, calls_, 0};
};

TEST_F(MonitorTest, TheOwnFenceIsAnAlarmOnlyIfItStaysAfterAnAbort) {
  ReportCorrupt(mvcc::AttachMode::kFencing);
  ReportCorrupt(mvcc::AttachMode::kFencing);
  ReportCorrupt(mvcc::AttachMode::kFollowing);
  EXPECT_TRUE(log_.idle());
  ReportCorrupt(mvcc::AttachMode::kFollowing);
  EXPECT_EQ(context_.out.proposal, CorruptAlarmEntry(true));
}

TEST_F(MonitorTest, ACutoverClearsARepeatedAlarm) {
  context_.replica.etcd_alarms = AlarmBit(mvcc::AlarmType::kCorrupt);
  ReportCorrupt(mvcc::AttachMode::kFollowing);
  EXPECT_TRUE(log_.idle());
  ReportCorrupt(mvcc::AttachMode::kFencing);
  EXPECT_EQ(context_.out.proposal, CorruptAlarmEntry(false));
}

}  // namespace
}  // namespace coppice::attach
