// How a call ends if it fails while its client has only part of a message.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <functional>
#include <string>

#include "common/rpc/framing.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

class TruncationTest : public testing::Test {
 protected:
  static constexpr std::size_t kQueuedWhole = 100'000;  // but more than the client's window

  TruncationTest() { client_.Handshake(); }

  // Runs `act` on a server stream that has sent nothing yet.
  void WithCall(const std::string& agent, const std::function<void(Call&)>& act) {
    client_.SendRequest(1, "/test.Echo/ServerStream", false, {{"user-agent", agent}});
    ASSERT_TRUE(TestServer::Eventually([this] { return server_.Calls() == 1; }));
    server_.thread().Call([&] { act(*server_.server().Find(server_.counts().last_started)); });
  }
  static void Queue(Call& call, std::size_t missing) {
    call.BeginParts(kQueuedWhole + missing);
    call.AppendPart(std::string(kQueuedWhole, 'x'));
  }
  static void LoseRest(Call& call) {
    Queue(call, 1);
    call.Finish(MakeStatus(StatusCode::kUnavailable, "lost"));
  }

  TestServer server_;
  RawClient client_{server_.port()};
};

TEST_F(TruncationTest, QueuedMessagesPrecedeAnError) {
  WithCall("grpc-go/1.41.0", [](Call& call) {
    Queue(call, 0);
    call.Finish(MakeStatus(StatusCode::kOutOfRange, "compacted"));
  });
  for (const int id : {0, 1}) {
    client_.SendFrame(NGHTTP2_WINDOW_UPDATE, 0, id, std::string("\0\x10\0\0", 4));
  }
  auto answer = client_.AwaitAnswer(1);
  EXPECT_EQ(answer["data"].size(), kPrefixSize + kQueuedWhole);
  EXPECT_EQ(answer["grpc-status"], "11");
}

TEST_F(TruncationTest, EvictionReplacesTheStatusAndNeedsNoWindow) {
  client_.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\0\0\0\0", 6));
  WithCall("grpc-python/1.51.1", [](Call& call) {
    Queue(call, 0);
    call.Finish(OkStatus());
    call.Evict(MakeStatus(StatusCode::kUnavailable, "evicted"));
  });
  auto answer = client_.AwaitAnswer(1);
  EXPECT_EQ(answer["grpc-status"], "14");
  EXPECT_EQ(answer["grpc-message"], "evicted");
  EXPECT_TRUE(TestServer::Eventually([this] { return server_.Calls() == 0; }));
}

TEST_F(TruncationTest, ADirectGoClientLosesItsConnection) {
  WithCall("kube-apiserver grpc-go/1.41.0", LoseRest);
  EXPECT_EQ(client_.AwaitGoAway(), NGHTTP2_NO_ERROR);
  EXPECT_FALSE(client_.Await(NGHTTP2_RST_STREAM).has_value());
  EXPECT_TRUE(TestServer::Eventually([this] { return server_.Connections() == 0; }));
}

TEST_F(TruncationTest, ALoadBalancerKeepsItsConnection) {
  client_.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\2\0\0\0\0", 6));  // no push
  WithCall("grpc-go/1.41.0", [](Call& call) {
    EXPECT_TRUE(call.NeedsWholeMessages());
    LoseRest(call);
  });
  EXPECT_EQ(client_.AwaitAnswer(1)["grpc-status"], "14");
  EXPECT_TRUE(client_.Alive());
}

}  // namespace
}  // namespace coppice::rpc
