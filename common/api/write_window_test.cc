#include "common/api/write_window.h"

#include <gtest/gtest.h>

#include <deque>

#include "common/api/edge.h"
#include "common/api/errors.h"
#include "common/api/load/throttle.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"

namespace coppice::api {
namespace {

class WriteWindowTest : public testing::Test {
 protected:
  static constexpr std::size_t kFit = 8;

  // Fills the window, and queues the writes 'a', 'b' and 'c'.
  WriteWindowTest() {
    for (const rpc::MethodSpec& spec : edge_.Methods({})) {
      if (spec.path == "/etcdserverpb.KV/Put") put_ = spec.handler;
    }
    for (const char fill : std::string(kFit, 'x') + "abc") {
      put_->OnMessage(calls_.emplace_back(), std::string(WriteWindow::kWindowBytes / kFit, fill));
    }
    driver_.Turn();
  }
  void Answer(std::size_t i) {
    std::exchange(node_.repliers_.at(i), nullptr)->Ok({}, {});
    driver_.Turn();
  }
  void Refuse(std::size_t i) {
    std::exchange(node_.repliers_.at(i), nullptr)
        ->FailNotProposed(ToStatus(EtcdError::kRequestTooManyRequests));
    driver_.Turn();
  }

  DrivenLoop driver_;
  std::deque<FakeCall> calls_;
  FakeNode node_;
  Throttle throttle_{node_, driver_.loop(), nullptr, [] { return true; }};
  Edge edge_{throttle_, driver_.loop(), {}};
  rpc::CallHandler* put_ = nullptr;
};

TEST_F(WriteWindowTest, EachAnswerAdmitsTheOldestQueuedWrite) {
  EXPECT_EQ(node_.requests_.size(), kFit);
  Answer(3);
  EXPECT_TRUE(calls_[3].finished_ && calls_[3].status_.ok());
  ASSERT_EQ(node_.requests_.size(), kFit + 1);
  EXPECT_EQ(node_.requests_.back().bytes[0], 'a');
}

TEST_F(WriteWindowTest, AWriteThatIsHeldForAReadLeaseGivesUpItsPlaceOnce) {
  node_.repliers_[0]->OnHeld();
  node_.repliers_[0]->OnHeld();
  driver_.Turn();
  EXPECT_EQ(node_.requests_.size(), kFit + 1);
  Answer(0);
  EXPECT_TRUE(calls_[0].finished_ && calls_[0].status_.ok());
  EXPECT_EQ(node_.requests_.size(), kFit + 1);
}

TEST_F(WriteWindowTest, ARefusedWriteIsSentAgainAfterTheNextAnswer) {
  Refuse(kFit - 1);
  EXPECT_FALSE(calls_[kFit - 1].finished_);
  EXPECT_EQ(node_.requests_.size(), kFit);
  Answer(0);
  Answer(kFit);
  EXPECT_TRUE(calls_[kFit - 1].finished_ && calls_[kFit - 1].status_.ok());
}

TEST_F(WriteWindowTest, RefusalsReachTheClientOnceNothingSucceeds) {
  Refuse(0);
  driver_.Turn(3 * kSecond);
  Refuse(1);
  EXPECT_EQ(calls_[1].status_, ToStatus(EtcdError::kRequestTooManyRequests));
}

TEST_F(WriteWindowTest, OldRefusalsDoNotCountAgainstALaterBurst) {
  Refuse(0);
  driver_.Turn(5 * kSecond);
  put_->OnMessage(calls_.emplace_back(), std::string(100'000, 'x'));
  Refuse(1);
  EXPECT_FALSE(calls_[1].finished_);
}

TEST_F(WriteWindowTest, SmallWritesDoNotQueue) {
  put_->OnMessage(calls_.emplace_back(), "small");
  EXPECT_EQ(node_.requests_.back().bytes, "small");
}

TEST_F(WriteWindowTest, CanceledAndExpiredWritesAreNeverSent) {
  put_->OnDone(calls_[kFit]);
  Answer(0);
  EXPECT_EQ(node_.requests_.back().bytes[0], 'b');
  driver_.Turn(kDefaultTimeout);
  EXPECT_EQ(calls_.back().status_, ToStatus(EtcdError::kTimeout));
  Answer(1);
  EXPECT_EQ(node_.requests_.size(), kFit + 1);
}

}  // namespace
}  // namespace coppice::api
