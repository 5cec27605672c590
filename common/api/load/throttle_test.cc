#include "common/api/load/throttle.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/api/testing/driven_loop.h"

namespace coppice::api {
namespace {

class ThrottleTest : public testing::Test, public Node {
 protected:
  struct Client {
    bool awaited = true;
    bool has_memory = true;
    Micros limited = -1;
    Status refusal;
  };
  struct Answer final : Replier {
    explicit Answer(std::shared_ptr<Client> to) : client(std::move(to)) {}
    bool IsAwaited() const override { return client->awaited; }
    bool MayDelay(bool /*refused*/) const override { return client->has_memory; }
    void OnLimited(Micros wait) override { client->limited = wait; }
    void Ok(std::span<const std::string_view>, const Served&) override {}
    void Fail(const Status&) override { ADD_FAILURE() << "a refusal must be certain"; }
    void Parts(std::uint64_t, std::unique_ptr<PartSource>) override {}
    void FailNotProposed(const Status& status) override { client->refusal = status; }
    std::shared_ptr<Client> client;
  };

  ThrottleTest() {
    driven_.Turn();
    SetLimit(1, 0);
  }
  void SetLimit(double requests, std::uint64_t bytes) {
    limits_->Set({{"slow", "", load::Network{{0, 7}}, requests, bytes}});
  }
  void Serve(const Request&, std::unique_ptr<Replier> replier) override {
    served_.push_back(std::move(replier));
  }
  std::shared_ptr<Client> Send(Method method = Method::kPut, Micros timeout = 7 * kSecond,
                               std::uint64_t address = 7, std::string_view bytes = {}) {
    Request request;
    request.method = method;
    request.bytes = bytes;
    request.origin.low = address;
    request.deadline = driven_.loop().now() + timeout;
    auto client = std::make_shared<Client>();
    client->has_memory = has_memory_;
    throttle_.Serve(request, std::make_unique<Answer>(client));
    return client;
  }

  bool has_memory_ = true;
  DrivenLoop driven_;
  std::vector<std::unique_ptr<Replier>> served_;  // outlive the throttle
  std::shared_ptr<load::RateLimits> limits_ = std::make_shared<load::RateLimits>();
  Throttle throttle_{*this, driven_.loop(), limits_, [] { return true; }};
};

TEST_F(ThrottleTest, DelaysThenRefusesAndDropsCanceledRequests) {
  EXPECT_EQ(Send()->limited, -1);
  const auto delayed = Send();
  Send()->awaited = false;
  const auto refused = Send();
  EXPECT_EQ(delayed->limited, kSecond);
  driven_.Turn(kSecond - 1);
  EXPECT_EQ(served_.size(), 1U);
  EXPECT_TRUE(refused->refusal.ok());
  driven_.Turn(1);
  EXPECT_EQ(served_.size(), 2U);
  EXPECT_EQ(refused->refusal,
            absl::ResourceExhaustedError("coppice: rate limit \"slow\" exceeded"));
  driven_.Turn(5 * kSecond);
  EXPECT_EQ(served_.size(), 2U);
  EXPECT_EQ(limits_->delayed(), 2U);
  EXPECT_EQ(limits_->refused(), 1U);
}

TEST_F(ThrottleTest, WithoutMemoryToWaitRefusesAtOnceAndSpendsNoSlot) {
  has_memory_ = false;
  EXPECT_TRUE(Send()->refusal.ok());
  EXPECT_FALSE(Send()->refusal.ok());
  has_memory_ = true;
  EXPECT_EQ(Send()->limited, kSecond);
}

TEST_F(ThrottleTest, RefusesBeforeANearDeadline) {
  Send();
  const auto hurried = Send(Method::kRange, 200 * kMillisecond);
  driven_.Turn(100 * kMillisecond);
  EXPECT_FALSE(hurried->refusal.ok());
}

TEST_F(ThrottleTest, PassesOtherClientsAndExemptRequests) {
  Send();
  Send(Method::kPut, kSecond, 8);
  Send(Method::kRange, kSecond, 7, "\n\x06health");
  for (const Method method : {Method::kLeaseKeepAlive, Method::kStatus, Method::kAuthenticate}) {
    Send(method);
  }
  EXPECT_EQ(served_.size(), 6U);
  EXPECT_GT(Send(Method::kRange, kSecond, 7, "\n\x06health\x12\x01z")->limited, 0);
}

TEST_F(ThrottleTest, ChargesEachRangeOfATransactionUnlessItWrites) {
  const auto ranges = [](int count) {
    std::string txn;
    for (int i = 0; i < count; ++i) txn += "\x12\x05\x0a\x03\x0a\x01k";
    return txn;
  };
  const std::string reads = ranges(10);
  const std::string writes = reads + "\x1a\x05\x12\x03\x0a\x01k";
  const std::string too_many = ranges(601);
  SetLimit(10, 0);
  const auto refused = Send(Method::kTxn, 7 * kSecond, 7, too_many);
  EXPECT_EQ(Send(Method::kTxn, 7 * kSecond, 7, reads)->limited, -1);
  EXPECT_EQ(Send(Method::kTxn, 7 * kSecond, 7, writes)->limited, 100 * kMillisecond);
  EXPECT_EQ(Send(Method::kTxn, 7 * kSecond, 7, reads)->limited, 1100 * kMillisecond);
  driven_.Turn(kSecond);
  EXPECT_EQ(refused->refusal, absl::ResourceExhaustedError(
                                  "coppice: rate limit \"slow\" exceeded: the transaction has "
                                  "601 ranges, more than the limit allows in a minute"));
}

TEST_F(ThrottleTest, ChargesResponses) {
  SetLimit(0, 100);
  Send();
  const std::string response(1000, 'x');
  const std::string_view piece = response;
  served_[0]->Ok({&piece, 1}, {});
  Send();
  EXPECT_EQ(limits_->refused(), 1U);
  driven_.Turn(10 * kSecond);
  EXPECT_EQ(Send()->limited, -1);
}

TEST_F(ThrottleTest, RefusesAtOnceWhenTooManyWait) {
  for (std::size_t i = 0; i < Throttle::kWaitingMax + 3; ++i) ASSERT_TRUE(Send()->refusal.ok());
  EXPECT_FALSE(Send()->refusal.ok());
  served_.clear();
  for (int i = 0; i < 3; ++i) Send(Method::kLeaseRevoke);
  EXPECT_EQ(served_.size(), 3U);
}

TEST_F(ThrottleTest, AnUnlockIsDelayedButNotRefused) {
  SetLimit(0.1, 0);
  Send();
  const auto put = Send();
  const auto one = Send(Method::kDeleteRange, 7 * kSecond, 7, "\x0a\x01k");
  const auto many = Send(Method::kDeleteRange, 7 * kSecond, 7, "\x0a\x01k\x12\x01l");
  const auto revoke = Send(Method::kLeaseRevoke);
  EXPECT_EQ(served_.size(), 2U);
  driven_.Turn(3500 * kMillisecond);  // half the timeout
  EXPECT_EQ(served_.size(), 3U);
  EXPECT_TRUE(one->refusal.ok() && revoke->refusal.ok());
  EXPECT_FALSE(put->refusal.ok() || many->refusal.ok());
}

TEST_F(ThrottleTest, DelayedLargeWritesStayWithinAWindow) {
  SetLimit(100, 0);
  const std::string large(WriteWindow::kWindowBytes / 4, 'x');
  for (int i = 0; i < 100; ++i) Send();
  for (int i = 0; i < 20; ++i) Send(Method::kPut, 7 * kSecond, 7, large);
  served_.clear();
  driven_.Turn(kSecond);
  EXPECT_EQ(served_.size(), 4U);
  served_.clear();
  driven_.Turn();
  EXPECT_EQ(served_.size(), 4U);
}

TEST_F(ThrottleTest, DelayedWritesTakeNoPartOfTheWindowAndThenShareIt) {
  const std::string large(WriteWindow::kWindowBytes, 'x');
  Send();
  Send(Method::kPut, 7 * kSecond, 7, large);
  Send(Method::kPut, 7 * kSecond, 8, large);
  EXPECT_EQ(served_.size(), 2U);
  driven_.Turn(kSecond);
  EXPECT_EQ(served_.size(), 2U);
  served_.clear();
  driven_.Turn();
  EXPECT_EQ(served_.size(), 1U);
}

}  // namespace
}  // namespace coppice::api
