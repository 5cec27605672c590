#include "voter/attach/member_check.h"

#include <gtest/gtest.h>

#include <optional>
#include <utility>

#include "etcd/rpc.pb.h"

namespace coppice::attach {
namespace {

// The store is at revision 100, and has seen etcd's applied index lead by 50.
class MemberCheckTest : public testing::Test {
 protected:
  MemberCheckTest() {
    options_.user = "root";
    context_.replica.state.mode = mvcc::AttachMode::kFollowing;
    context_.replica.state.index_lead = 50;
    context_.replica.revision = 100;
    connection_.ping.works = true;
    connection_.members = {1};
    status_.set_version("3.7.1");
    status_.mutable_header()->set_member_id(1);
    check_.emplace(context_, calls_, barrier_, connection_, /*own_cluster=*/9);
  }

  void RoundTrips(int count, Revision revision, std::uint64_t index) {
    status_.mutable_header()->set_revision(revision);
    status_.set_raftappliedindex(index);
    etcdserverpb::RangeResponse header_only;
    *header_only.mutable_header() = status_.header();
    for (int i = 0; i < count; ++i) {
      for (const Call& call : std::exchange(context_.out.calls, {})) {
        if (call.method == api::Method::kStatus) {
          calls_.Take({.id = call.id, .message = status_.SerializeAsString()});
        } else if (has_quorum_) {
          calls_.Take({.id = call.id, .message = header_only.SerializeAsString()});
        }
      }
      context_.now += kSecond;
      calls_.Expire();
    }
  }

  Options options_;
  Context context_;
  Connection connection_{context_, options_, 0};
  Calls calls_{context_, options_};
  Barrier barrier_{context_, calls_};
  std::optional<MemberCheck> check_;
  etcdserverpb::StatusResponse status_;
  bool has_quorum_ = true;
};

TEST_F(MemberCheckTest, ACurrentMemberPassesInOneRoundTripWithoutEtcdsLog) {
  has_quorum_ = false;
  RoundTrips(1, 100, 150);
  EXPECT_TRUE(check_->passed());
}

TEST_F(MemberCheckTest, ALaggingMemberPassesOnceItHasCaughtUp) {
  has_quorum_ = false;
  RoundTrips(10, 99, 149);
  EXPECT_FALSE(check_->passed() || calls_.diverged());
  RoundTrips(1, 100, 150);
  EXPECT_TRUE(check_->passed());
}

TEST_F(MemberCheckTest, CopyingAfterALatePassIsNoDivergence) {
  RoundTrips(2, 99, 149);
  RoundTrips(2, 100, 150);
  context_.replica.revision = 101;
  RoundTrips(5, 101, 151);
  EXPECT_TRUE(check_->passed());
  EXPECT_EQ(calls_.failure(), "");
}

TEST_F(MemberCheckTest, ALowerRevisionIsADivergence) {
  RoundTrips(5, 99, 500);
  EXPECT_TRUE(calls_.diverged() && !check_->passed());
}

TEST_F(MemberCheckTest, ALowerLeadIsADivergence) {
  RoundTrips(5, 500, 510);
  EXPECT_TRUE(calls_.diverged() && !check_->passed());
}

}  // namespace
}  // namespace coppice::attach
