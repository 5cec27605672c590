#include "common/api/request_stream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <string_view>

#include "common/api/edge.h"
#include "common/api/errors.h"
#include "common/api/testing/driven_loop.h"
#include "common/api/testing/fake_call.h"

namespace coppice::api {
namespace {

using testing::ElementsAre;

// Has leases, as far as it matters here.
class LeaseNode final : public Node {
 public:
  void Serve(const Request& request, std::unique_ptr<Replier> replier) override {
    asked.push_back({request, std::move(replier)});
  }
  bool Serves(Method method) const override { return method == Method::kLeaseKeepAlive; }

  struct Asked {
    Request request;
    std::unique_ptr<Replier> replier;
  };
  std::deque<Asked> asked;
};

class RequestStreamTest : public testing::Test {
 protected:
  RequestStreamTest() {
    for (const rpc::MethodSpec& spec : edge_.Methods({})) {
      if (spec.path == "/etcdserverpb.Lease/LeaseKeepAlive") stream_ = spec.handler;
    }
    call_.metadata_.token = "t";
    call_.metadata_.flag = true;
    stream_->OnStart(call_);
  }
  void Answer(std::size_t i, std::string_view message) {
    node_.asked.at(i).replier->Ok({&message, 1}, {});
    node_.asked.at(i).replier.reset();
  }

  DrivenLoop driver_;
  io::Loop& loop_ = driver_.loop();
  FakeCall call_;
  LeaseNode node_;
  Edge edge_{node_, loop_, {}};
  rpc::CallHandler* stream_ = nullptr;
};

TEST_F(RequestStreamTest, EachMessageIsARequestAndEachAnswerAMessage) {
  std::string message = "first";
  stream_->OnMessage(call_, message);
  message.assign("other");  // the view ends with the call of OnMessage
  stream_->OnMessage(call_, "second");
  ASSERT_EQ(node_.asked.size(), 2U);
  EXPECT_EQ(node_.asked[0].request.bytes, "first");
  EXPECT_EQ(node_.asked[0].request.principal.token, "t");
  EXPECT_EQ(node_.asked[0].request.deadline, loop_.now() + kDefaultTimeout);
  Answer(1, "b");
  Answer(0, "a");
  EXPECT_THAT(call_.messages_, ElementsAre("b", "a"));
  EXPECT_FALSE(call_.finished_);
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, EndsWithTheLastAnswerOnceTheClientSendsNoMore) {
  stream_->OnMessage(call_, "1");
  stream_->OnHalfClose(call_);
  EXPECT_FALSE(call_.finished_);
  Answer(0, "a");
  EXPECT_TRUE(call_.finished_ && call_.status_.ok());
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, AnErrorEndsItAndLaterAnswersGoNowhere) {
  stream_->OnMessage(call_, "1");
  stream_->OnMessage(call_, "2");
  node_.asked[0].replier->Fail(ToStatus(EtcdError::kCorrupt));
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kCorrupt));
  EXPECT_FALSE(node_.asked[1].replier->IsAwaited());
  stream_->OnDone(call_);
  Answer(1, "late");
  EXPECT_TRUE(call_.messages_.empty());
}

TEST_F(RequestStreamTest, ARefusalEndsItOnlyAfterTheOtherRequestsAreAnswered) {
  const Status denied = ToStatus(mvcc::Error::kPermissionDenied);
  for (const char* const message : {"1", "2", "3"}) stream_->OnMessage(call_, message);
  node_.asked[1].replier->Fail(denied);
  stream_->OnMessage(call_, "too late");
  EXPECT_EQ(node_.asked.size(), 3U);
  Answer(0, "a");
  EXPECT_FALSE(call_.finished_);
  Answer(2, "c");
  EXPECT_THAT(call_.messages_, ElementsAre("a", "c"));
  EXPECT_EQ(call_.status_, StreamStatusOf(denied));
  stream_->OnDone(call_);
  node_.asked.clear();
}

TEST_F(RequestStreamTest, ANodeThatDropsARequestEndsIt) {
  stream_->OnMessage(call_, "1");
  node_.asked.clear();
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kStopped));
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, ABurstIsSlowedDownAndAnsweredInFull) {
  constexpr std::size_t kBurst = 10'000;
  for (std::size_t i = 0; i < kBurst; ++i) stream_->OnMessage(call_, std::to_string(i));
  stream_->OnHalfClose(call_);
  EXPECT_FALSE(call_.reading_);
  for (std::size_t i = 0; i < kBurst; ++i) {
    ASSERT_FALSE(call_.finished_);
    ASSERT_EQ(node_.asked.size(), std::min(kBurst, i + RequestStream::kInFlightMax));
    ASSERT_EQ(node_.asked[i].request.bytes, std::to_string(i));
    Answer(i, "a");
    driver_.Turn();
  }
  EXPECT_EQ(call_.messages_.size(), kBurst);
  EXPECT_TRUE(call_.reading_ && call_.finished_ && call_.status_.ok());
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, RequestsWaitWhileTheClientDoesNotRead) {
  call_.unsent_ = rpc::Call::kHighWater;
  stream_->OnMessage(call_, "1");
  driver_.Turn();
  EXPECT_TRUE(node_.asked.empty());
  EXPECT_FALSE(call_.reading_);
  call_.unsent_ = 0;
  stream_->OnDrained(call_);
  driver_.Turn();
  EXPECT_EQ(node_.asked.size(), 1U);
  EXPECT_TRUE(call_.reading_);
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, TheBacklogOfACallWithoutFlowControlIsBounded) {
  const std::string message(RequestStream::kBacklogBytesMax / 4, 'x');
  for (int i = 0; i < 6; ++i) stream_->OnMessage(call_, message);
  EXPECT_EQ(node_.asked.size(), 1U);
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kRequestTooManyRequests));
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, AnUnavailableRequestIsRetriedUntilItsDeadline) {
  stream_->OnMessage(call_, "1");
  stream_->OnHalfClose(call_);
  EXPECT_FALSE(node_.asked[0].request.consistency.require_leader);
  std::exchange(node_.asked[0].replier, nullptr)->Fail(ToStatus(EtcdError::kLeaderChanged));
  driver_.Turn(kSecond);
  EXPECT_FALSE(call_.finished_);
  ASSERT_EQ(node_.asked.size(), 2U);
  EXPECT_EQ(node_.asked[1].request.bytes, "1");
  driver_.Turn(kDefaultTimeout - kSecond);
  node_.asked[1].replier->Fail(ToStatus(EtcdError::kNoLeader));
  EXPECT_EQ(call_.status_, ToStatus(EtcdError::kTimeout));
  stream_->OnDone(call_);
}

TEST_F(RequestStreamTest, ACanceledStreamRetriesNothing) {
  stream_->OnMessage(call_, "1");
  node_.asked[0].replier->Fail(ToStatus(EtcdError::kLeaderChanged));
  stream_->OnDone(call_);
  driver_.Turn(kSecond);
  EXPECT_EQ(node_.asked.size(), 1U);
}

}  // namespace
}  // namespace coppice::api
