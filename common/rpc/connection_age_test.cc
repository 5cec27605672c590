#include <gtest/gtest.h>

#include "common/rpc/connection_census.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

TEST(ConnectionCensus, LimitsTheLingeringConnectionsOfEachAddress) {
  ConnectionCensus census(SIZE_MAX);
  for (std::uint16_t port = 1; port <= 4; ++port) {
    census.Add({0, 7, port});
    EXPECT_EQ(census.Retire({0, 7, port}, /*lingers=*/true), port <= 3);
  }
  census.Add({0, 8, 1});
  EXPECT_TRUE(census.Retire({0, 8, 1}, /*lingers=*/true));
  census.Remove({0, 7, 1}, /*retired=*/true);
  EXPECT_TRUE(census.Retire({0, 7, 4}, /*lingers=*/true));
}

TEST(ConnectionCensus, LeavesHalfOfTheConnectionsToNewClients) {
  ConnectionCensus census(4);
  census.Add({0, 7, 1});
  census.Add({0, 8, 1});
  EXPECT_FALSE(census.Retire({0, 7, 1}, /*lingers=*/true));
  EXPECT_TRUE(census.Retire({0, 7, 1}, /*lingers=*/false));
}

struct ConnectionAge : testing::Test {
  ServerOptions Options() {
    ServerOptions options;
    options.connection.age_max = 10 * kMillisecond;
    options.census = std::make_shared<ConnectionCensus>(SIZE_MAX);
    options.healthy = [this] {
      ++tries;
      return healthy.load();
    };
    return options;
  }
  // The server stops trying once it has retired the connection.
  void ExpectNotRetired() {
    ASSERT_TRUE(
        TestServer::Eventually([this, before = tries.load()] { return tries > before + 5; }));
  }

  std::atomic<bool> healthy{false};
  std::atomic<int> tries{0};
  TestServer server{Options()};
  RawClient client{server.port()};
};

TEST_F(ConnectionAge, WaitsUntilTheNodeIsHealthyAndServesCallsThatCrossTheGoAway) {
  client.Handshake();
  ExpectNotRetired();
  healthy = true;
  EXPECT_EQ(client.AwaitGoAway(), 0);
  const RawFrame ping = client.Await(NGHTTP2_PING).value_or(RawFrame());
  ASSERT_EQ(ping.type, NGHTTP2_PING) << "the PING must follow the GOAWAY";
  EXPECT_TRUE(client.Alive());
  client.SendFrame(NGHTTP2_PING, NGHTTP2_FLAG_ACK, 0, ping.payload);
  EXPECT_TRUE(client.AwaitClosed());
}

TEST_F(ConnectionAge, AClientWithOnlyAStreamStaysUntilItsNextCallAndKeepsTheStream) {
  client.Handshake();
  client.SendRequest(1, "/test.Echo/Bidi", false);
  ASSERT_TRUE(TestServer::Eventually([this] { return server.Calls() == 1; }));
  healthy = true;
  ExpectNotRetired();
  client.SendRequest(3, "/test.Echo/Bidi", false);
  EXPECT_EQ(client.AwaitGoAway(), 0);
  client.SendMessage(1, "still open", true);
  EXPECT_EQ(client.AwaitAnswer(1)["grpc-status"], "0");
}

TEST_F(ConnectionAge, SparesAClientThatWouldFailACall) {
  client.Handshake();
  client.SendRequest(1, "/test.Echo/Bidi", false, {{"user-agent", "app/1.0 tonic/0.12.3"}});
  client.SendMessage(1, "done", true);
  EXPECT_EQ(client.AwaitAnswer(1)["grpc-status"], "0");
  healthy = true;
  ExpectNotRetired();
}

}  // namespace
}  // namespace coppice::rpc
