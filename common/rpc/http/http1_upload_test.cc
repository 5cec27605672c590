#include <gtest/gtest.h>

#include <list>
#include <string>

#include "common/rpc/testing/http1_fixture.h"
#include "common/rpc/testing/websocket_frames.h"

namespace coppice::rpc {
namespace {

struct Http1Upload : Http1Fixture {
  Http1Upload() { budget.inbound().step_bytes += budget.limit(); }

  void Fill(Budget::Pool which) {
    ByteSemaphore& pool = budget.pool(which);
    for (std::uint64_t network = 0; pool.waiting() == 0; ++network) {
      others.emplace_back(pool, network).Acquire(100'000, [] {});
    }
  }
  // Sends as much as the session reads, and returns its output.
  std::string Feed() {
    std::string out = Turn();
    for (; !unsent.empty() && session.wants_bytes(); unsent.erase(0, 10'000)) {
      out += Turn(unsent.substr(0, 10'000));
    }
    return out;
  }
  void ExpectWaitsToArrive() {
    Fill(Budget::Pool::kReceiving);
    Feed();
    EXPECT_GT(unsent.size(), 70'000U);
    for (int i = 0; i < 2; ++i) session.Tick(now += 3600 * kSecond);
    others.clear();
  }
  void ExpectWaitsTwiceAndAnswers(std::string_view answer) {
    ExpectWaitsToArrive();
    Fill(Budget::Pool::kWorking);
    EXPECT_EQ(Feed(), "");
    EXPECT_TRUE(unsent.empty() && !Closed());
    others.clear();
    EXPECT_NE(Feed().find(answer), std::string::npos);
  }

  const std::string json = "{" + std::string(99'998, 'x') + "}";
  std::string unsent;
  std::list<ByteSemaphore::Permit> others;
};

TEST_F(Http1Upload, ABodyOfKnownLengthWaits) {
  unsent = "POST /v3/Unary HTTP/1.0\r\nContent-Length: 100000\r\n\r\n" + json;
  ExpectWaitsTwiceAndAnswers(json);
}

TEST_F(Http1Upload, AChunkedBodyWaits) {
  unsent = "POST /v3/Unary HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n186a0\r\n" +
           json + "\r\n0\r\n\r\n";
  ExpectWaitsTwiceAndAnswers(json);
}

TEST_F(Http1Upload, AnErrorIsSentAfterTheWait) {
  unsent = "POST /v3/Unknown HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\n" + json;
  ExpectWaitsTwiceAndAnswers("Not Found");
  EXPECT_FALSE(session.busy());
}

TEST_F(Http1Upload, AWebSocketRequestWaitsEvenInSmallMessages) {
  unsent = UpgradeRequest("/v3/Unary") + ClientFrame("{");
  for (int i = 0; i < 100; ++i) unsent += ClientFrame(std::string(1000, 'x'));
  unsent += ClientFrame("end}");
  ExpectWaitsTwiceAndAnswers("end}");
}

TEST_F(Http1Upload, EachRequestOfAWebSocketStreamWaits) {
  Turn(UpgradeRequest("/v3/Bidi"));
  for (int i = 0; i < 2; ++i) {
    unsent = ClientFrame(json);
    ExpectWaitsToArrive();
    EXPECT_NE(Feed().find(json), std::string::npos);
  }
}

TEST_F(Http1Upload, WebSocketMessagesAfterASingleRequestTakeNoMemory) {
  Turn(UpgradeRequest("/v3/Never") + ClientFrame("{}"));
  Turn(ClientFrame(json, 0x01));
  EXPECT_LT(session.held_bytes(), 1000U);
}

TEST_F(Http1Upload, AStoppedWebSocketSenderIsEvicted) {
  Turn(UpgradeRequest("/v3/Unary") + ClientFrame(json, 0x01));
  Fill(Budget::Pool::kReceiving);
  std::string out;
  for (int i = 0; i < 6; ++i, now += kSecond) out += Turn();
  EXPECT_NE(out.find("stopped sending"), std::string::npos);
  EXPECT_TRUE(Closed());
  EXPECT_EQ(budget.waiting_requests(), 0U);
}

}  // namespace
}  // namespace coppice::rpc
