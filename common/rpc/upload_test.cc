#include "common/rpc/upload.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <list>

#include "common/rpc/testing/manual_loop.h"
#include "common/rpc/testing/test_client.h"

namespace coppice::rpc {
namespace {

struct UploadTest : testing::Test, ManualLoop {
  struct Client final : Upload::Sender {
    Client(UploadTest& test, std::size_t bytes)
        : size(bytes), upload(test.loop, &test.budget, *this, {.bytes = bytes}) {}
    // Sends as much of `bytes` as it may. Returns true once the request can be served.
    bool Send(std::size_t bytes = SIZE_MAX) {
      while (bytes > 0 && sent < upload.granted()) {
        const std::size_t piece = std::min(bytes, upload.granted() - sent);
        bytes -= piece;
        sent += piece;
        if (sent == size) return upload.OnComplete(size);
        upload.OnReceived(sent);
      }
      return upload.complete() && !upload.waiting();
    }
    io::Origin origin() const override { return {.low = 1, .port = 1}; }
    std::uint64_t received_bytes() const override { return sent; }
    void OnUploadResumed() override {}
    void OnUploadStalled(const Status& /*status*/) override { evicted = true; }

    const std::size_t size;
    std::size_t sent = 0;
    bool evicted = false;
    Upload upload;
  };

  Client& Add(int count = 1) {
    for (int i = 0; i < count; ++i) clients.emplace_back(*this, 1'000'000);
    return clients.back();
  }
  void SendSlowlyForASecond() {
    Advance(kSecond);
    clients.remove_if([](Client& client) {
      EXPECT_FALSE(client.evicted);
      return client.Send(20'000);
    });
  }
  void UseUpSteps() { budget.inbound().step_bytes += budget.limit(); }

  Budget budget{64U << 20};
  std::list<Client> clients;
};

TEST_F(UploadTest, ALoneRequestNeedsOneRoundTrip) {
  EXPECT_EQ(Add().upload.granted(), 1'000'000U);
}

// Uncovered bytes would fill a small account, and hold back the connection's other requests.
TEST_F(UploadTest, AWaitingRequestCoversWhatArrivedBeforeItsWindowShrank) {
  UseUpSteps();
  Upload& upload = Add(20).upload;
  for (Client& client : clients) client.upload.OnReceived(65'000);
  ASSERT_TRUE(upload.waiting());
  EXPECT_EQ(upload.covered(), 65'000U);
}

TEST_F(UploadTest, ASlowSenderInACrowdHoldsAboutWhatItHasSent) {
  const Client& last = Add(10);
  for (int i = 0; i < 20; ++i) {
    SendSlowlyForASecond();
    EXPECT_LE(last.upload.granted(), last.sent * 5 / 4 + (32U << 10));
  }
  EXPECT_EQ(last.sent, 400'000U);
}

TEST_F(UploadTest, SlowSendersFarBeyondTheBudgetAllFinishAndNeverDelayAFastOne) {
  Add(300);
  for (int seconds = 0; !clients.empty(); ++seconds) {
    ASSERT_LT(seconds, 2000);
    SendSlowlyForASecond();
    ASSERT_TRUE(Client(*this, 1'000'000).Send());
  }
  EXPECT_EQ(budget.inbound().step_bytes, 0U);
}

// The budget holds what 32 of them were granted, beside the 9 in the receiving pool.
TEST_F(UploadTest, SendersThatSlowDownLeaveThePoolToFastOnesAndFinish) {
  for (int i = 0; i < 35; ++i) Add().Send(550'000);
  ASSERT_GT(budget.waiting_requests(), 0U);
  for (int second = 0; second < 5; ++second) {
    for (Client& client : clients)
      client.Send(550'000 - std::min<std::size_t>(client.sent, 550'000));
    SendSlowlyForASecond();
  }
  EXPECT_TRUE(Client(*this, 1'000'000).Send());
  for (int seconds = 0; !clients.empty(); ++seconds) {
    ASSERT_LT(seconds, 100);
    SendSlowlyForASecond();
  }
  EXPECT_EQ(budget.inbound().step_bytes, 0U);
}

TEST_F(UploadTest, SendersThatSlowDownBeyondHalfTheBudgetGiveWay) {
  Add(200);
  for (Client& client : clients) client.Send(550'000);
  Client fast(*this, 1'000'000);
  for (int seconds = 0; !fast.Send(); ++seconds) {
    ASSERT_LT(seconds, 10);
    Advance(kSecond);
    clients.remove_if([](const Client& client) { return client.evicted; });
    for (Client& client : clients)
      client.Send(client.sent < 550'000 ? 550'000 - client.sent : 10'000);
    EXPECT_LE(budget.inbound().step_bytes, budget.limit() / 2);
  }
}

TEST_F(UploadTest, ACrowdThatWaitedBeforeItProvedSlowIsNotEvictedAndLetsAFastOnePass) {
  Add(600);
  for (Client& client : clients) client.Send(70'000);
  Client fast(*this, 1'000'000);
  for (int seconds = 0; !fast.Send(); ++seconds) {
    ASSERT_LT(seconds, 5);
    SendSlowlyForASecond();
  }
  for (int seconds = 0; !clients.empty(); ++seconds) {
    ASSERT_LT(seconds, 5000);
    SendSlowlyForASecond();
  }
}

TEST_F(UploadTest, AFastSenderPassesSlowOnesInTheReceivingPool) {
  UseUpSteps();
  const Client& last = Add(20);
  SendSlowlyForASecond();
  EXPECT_TRUE(last.upload.waiting());
  EXPECT_TRUE(Add().Send());
}

TEST_F(UploadTest, AWaiterTakesStepsThatHaveBecomeFree) {
  UseUpSteps();
  Add(20);
  SendSlowlyForASecond();
  EXPECT_GT(budget.waiting_requests(), 0U);
  budget.inbound().step_bytes -= budget.limit();
  SendSlowlyForASecond();
  EXPECT_EQ(budget.waiting_requests(), 0U);
}

TEST_F(UploadTest, OnlyAStoppedSenderThatOthersWaitForIsEvicted) {
  const Client& stepping = Add();
  UseUpSteps();
  Client& holder = Add();
  holder.Send(50'000);
  for (int i = 0; i < 10; ++i) Advance(kSecond);
  EXPECT_FALSE(holder.evicted);
  while (budget.waiting_requests() == 0) Add().Send(50'000);
  for (int i = 0; i < 10; ++i) Advance(kSecond);
  EXPECT_TRUE(holder.evicted);
  EXPECT_FALSE(stepping.evicted || clients.back().evicted);
}

TEST_F(UploadTest, DelayedRequestsLeaveTheWorkingPoolAndAreBounded) {
  for (const bool refused : {true, false}) {
    while (Add().Send() && clients.back().upload.MayDelay(refused))
      clients.back().upload.OnDelayed();
    clients.pop_back();
    EXPECT_EQ(clients.size(), refused ? 5U : 9U);
  }
  for (int i = 0; i < 9; ++i) EXPECT_TRUE(Add().Send());
  EXPECT_FALSE(Add().Send());
  clients.clear();
  EXPECT_EQ(budget.inbound().delayed_bytes, 0U);
}

TEST_F(UploadTest, LargeMessagesOfAGrpcStreamWaitToo) {
  UseUpSteps();
  ServerOptions options;
  options.memory = &budget;
  TestServer server(options);
  TestClient client(server.port());
  const std::uint64_t call = client.Stream("Bidi");
  for (const std::size_t messages : {1U, 2U}) {
    {
      std::list<ByteSemaphore::Permit> others;
      for (std::uint64_t network = 0; budget.waiting_requests() == 0; ++network) {
        others.emplace_back(budget.pool(Budget::Pool::kReceiving), network).Acquire(1'000'000, [] {
        });
      }
      client.Send(call, std::string(1'000'000, 'x'));
      EXPECT_TRUE(TestServer::Eventually([&] { return budget.waiting_requests() == 2; }));
    }
    EXPECT_TRUE(client.WaitBytes(call, messages * 1'000'000));
  }
}

}  // namespace
}  // namespace coppice::rpc
