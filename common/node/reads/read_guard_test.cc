#include "common/node/reads/read_guard.h"

#include <gtest/gtest.h>

#include "common/api/errors.h"
#include "common/mvcc/testing/harness.h"
#include "common/node/testing/test_client.h"

namespace coppice::node {
namespace {

// access_control_test.cc covers the access rules, through a whole I/O loop.
class ReadGuardTest : public testing::Test {
 protected:
  bool Permits(api::Method method, mvcc::AttachMode mode) {
    auto attachment = std::make_shared<mvcc::Attachment>();
    attachment->mode = mode;
    mvcc::ReadView view;
    view.attachment = attachment;
    api::Request request;
    request.method = method;
    request.consistency.mode = ReadMode::kSerializable;
    auto read =
        std::make_unique<PendingRead>(request, Question(), std::make_unique<TestReplier>(client_));
    return guard_.Permit(read, view);
  }

  mvcc::testing::Harness store_{std::make_unique<mvcc::testing::MemoryPlace>()};
  ReadSource source_{store_.store(), 0};
  Client client_;
  PendingReadPtr readmitted_;
  ReadGuard guard_{source_, nullptr,
                   [this](PendingReadPtr read) { readmitted_ = std::move(read); }};
};

TEST_F(ReadGuardTest, RetriesAReadAsLinearizableDuringALoad) {
  EXPECT_FALSE(Permits(api::Method::kRange, mvcc::AttachMode::kLoading));
  ASSERT_NE(readmitted_, nullptr);
  EXPECT_TRUE(readmitted_->linearizable());
  EXPECT_EQ(client_.answers, 0);
}

TEST_F(ReadGuardTest, FailsAReadOfDivergedKeysButNotOfMembersOrAlarms) {
  EXPECT_TRUE(Permits(api::Method::kMemberList, mvcc::AttachMode::kDiverged));
  EXPECT_TRUE(Permits(api::Method::kAlarm, mvcc::AttachMode::kDiverged));
  EXPECT_FALSE(Permits(api::Method::kRange, mvcc::AttachMode::kDiverged));
  EXPECT_EQ(client_.status, api::ToStatus(mvcc::Error::kDiverged));
  EXPECT_EQ(readmitted_, nullptr);
}

}  // namespace
}  // namespace coppice::node
