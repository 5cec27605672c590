// What one client may make the server hold, and how the others fare meanwhile.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/budget.h"
#include "common/rpc/framing.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

constexpr std::uint8_t kEndsStream = NGHTTP2_FLAG_END_STREAM;
constexpr std::size_t kKiB = 1024;
constexpr std::size_t kMiB = kKiB * kKiB;
// Of what is not held any more, a loop keeps a little for the next client.
constexpr std::size_t kKept = 512 * kKiB;

class RoomTest : public testing::Test {
 protected:
  RoomTest() {
    options_.memory = &budget_;
    options_.client_bytes_max = kMiB;
  }
  static void ExpectServed(const TestServer& server) {
    RawClient other(server.port());
    other.Handshake();
    EXPECT_TRUE(other.Alive());
  }
  bool Freed() {
    return TestServer::Eventually([this] { return budget_.used() <= kKept; });
  }

  Budget budget_{64 * kMiB};
  ServerOptions options_;
};

// The first part of a message of `size` bytes, as much as the first window lets through.
void SendPart(RawClient& client, std::int32_t id, std::uint32_t size) {
  client.SendRequest(id, "/test.Echo/Unary", false);
  std::string part(kPrefixSize, '\0');
  WritePrefix(part.data(), size);
  client.SendFrame(NGHTTP2_DATA, 0, id, part + std::string(16'000, 'x'));
  for (int i = 0; i < 2; ++i) client.SendFrame(NGHTTP2_DATA, 0, id, std::string(16'000, 'x'));
}

TEST_F(RoomTest, UnfinishedRequestsOfOneClientAreBoundedAndLeaveOthersAlone) {
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  for (std::int32_t id = 1; id < 201; id += 2) SendPart(client, id, 60'000);
  auto answer = client.AwaitAnswer(199);
  EXPECT_EQ(answer["grpc-status"], "8");
  EXPECT_NE(answer["grpc-message"].find("send fewer large requests"), std::string::npos);
  EXPECT_LT(budget_.used(), 2 * kMiB + kKept);
  ExpectServed(server);
  client.Abort();
  EXPECT_TRUE(Freed());
}

TEST_F(RoomTest, LargeRequestsWaitForRoomAndAreAllServed) {
  TestServer server(options_);
  TestClient client(server.port());
  const std::string message(400 * kKiB, 'm');
  std::vector<std::uint64_t> keys;
  for (int i = 0; i < 12; ++i) keys.push_back(client.Unary("Unary", message));
  for (const std::uint64_t key : keys) {
    const auto result = client.Wait(key);
    EXPECT_EQ(result.code, StatusCode::kOk) << result.error;
    EXPECT_EQ(result.bytes, message.size());
  }
  EXPECT_TRUE(Freed());
}

TEST_F(RoomTest, EvenWhatIsLargerThanTheLimitIsServedIfNothingElseIsHeld) {
  options_.client_bytes_max = 128 * kKiB;
  TestServer server(options_);
  TestClient client(server.port());
  const std::string message(500 * kKiB, 'm');
  std::vector<std::uint64_t> keys;
  keys.push_back(client.Unary("Unary", message));
  for (int i = 0; i < 3; ++i) {
    keys.push_back(client.Unary("Large", std::to_string(kMiB)));
    keys.push_back(client.Stream("Parts"));
    client.Send(keys.back(), std::to_string(3 * kMiB));
    client.HalfClose(keys.back());
  }
  for (const std::uint64_t key : keys) EXPECT_EQ(client.Wait(key).code, StatusCode::kOk);
}

TEST_F(RoomTest, AnswersThatAreNotReadHoldBackTheNextOnesUntilTheyAre) {
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  client.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\0\0\0\0", 6));  // no window
  constexpr int kCalls = 200;
  for (std::int32_t id = 1; id < 2 * kCalls; id += 2) {
    client.SendRequest(id, "/test.Echo/Large", false);
    client.SendMessage(id, "100000", true);
  }
  EXPECT_TRUE(TestServer::Eventually([&] { return server.counts().messages >= 10; }));
  ExpectServed(server);
  EXPECT_LT(budget_.used(), 2 * kMiB + kKept);
  client.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\x3f\xff\xff\xff", 6));
  client.SendFrame(NGHTTP2_WINDOW_UPDATE, 0, 0, std::string("\x3f\xff\0\0", 4));
  int answered = 0;
  std::size_t bytes = 0;
  while (answered < kCalls) {
    const auto frame = client.ReadFrame();
    ASSERT_TRUE(frame.has_value()) << answered;
    if (frame->type == NGHTTP2_DATA) bytes += frame->payload.size();
    if (frame->type == NGHTTP2_HEADERS && (frame->flags & kEndsStream) != 0) ++answered;
  }
  EXPECT_EQ(bytes, kCalls * (100'000 + kPrefixSize));
  EXPECT_EQ(server.Calls(), 0U);
  EXPECT_TRUE(Freed());  // though the client stays
}

TEST_F(RoomTest, OfLargeAnswersThatAreNotReadOnlyAFewAreMade) {
  Budget plenty{1024 * kMiB};
  ServerOptions options;
  options.memory = &plenty;
  TestServer server(options);
  RawClient client(server.port());
  client.Handshake();
  client.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\0\0\0\0", 6));  // no window
  for (std::int32_t id = 1; id < 40; id += 2) {
    client.SendRequest(id, "/test.Echo/Large", false);
    client.SendMessage(id, "1000000", true);
  }
  EXPECT_TRUE(TestServer::Eventually([&] { return server.counts().messages >= 20; }));
  EXPECT_LT(plenty.used(), 5 * kMiB);
}

std::string BigEndian(std::uint32_t value) {
  return {static_cast<char>(value >> 24), static_cast<char>(value >> 16),
          static_cast<char>(value >> 8), static_cast<char>(value)};
}

// StalledClient reads its connection, but gives a stream more than 16 KiB only on request.
struct StalledClient : RawClient {
  explicit StalledClient(const TestServer& server) : RawClient(server.port()) {
    Handshake();
    SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4", 2) + BigEndian(16 * kKiB));
    SendFrame(NGHTTP2_WINDOW_UPDATE, 0, 0, BigEndian(1U << 30));
  }
  std::int32_t Start(const std::string& method, std::size_t size, std::uint32_t more_window = 0) {
    last += 2;
    SendRequest(last, "/test.Echo/" + method, false);
    if (more_window > 0) SendFrame(NGHTTP2_WINDOW_UPDATE, 0, last, BigEndian(more_window));
    SendMessage(last, std::to_string(size), true);
    return last;
  }
  // Reads these streams to their ends, and returns how many did end.
  std::size_t Drain(std::set<std::int32_t> ids) {
    const std::size_t all = ids.size();
    for (const std::int32_t id : ids) SendFrame(NGHTTP2_WINDOW_UPDATE, 0, id, BigEndian(16 * kKiB));
    while (!ids.empty()) {
      const auto frame = ReadFrame();
      if (!frame || frame->type == NGHTTP2_RST_STREAM) break;
      if (!ids.contains(frame->stream_id)) continue;
      if (frame->type == NGHTTP2_HEADERS && (frame->flags & kEndsStream) != 0) {
        ids.erase(frame->stream_id);
      } else if (frame->type == NGHTTP2_DATA && !frame->payload.empty()) {
        SendFrame(NGHTTP2_WINDOW_UPDATE, 0, frame->stream_id,
                  BigEndian(static_cast<std::uint32_t>(frame->payload.size())));
      }
    }
    return all - ids.size();
  }
  std::int32_t last = -1;
};

TEST_F(RoomTest, UnreadStreamsHoldBackNoOtherCallAndGoOnOnceTheyAreRead) {
  TestServer server(options_);
  StalledClient client(server);
  std::set<std::int32_t> unread;
  while (unread.size() < 200) unread.insert(client.Start("Flood", 300'000));
  ASSERT_EQ(client.Drain({client.Start("Large", 5000)}), 1U);
  ASSERT_EQ(client.Drain({client.Start("Large", 2 * kMiB)}), 1U);
  ASSERT_EQ(client.Drain({client.Start("Flood", 2 * kMiB)}), 1U);
  ASSERT_EQ(client.Drain({*unread.rbegin()}), 1U);
  EXPECT_LT(budget_.used(), 2 * kMiB + kKept);
  unread.erase(*unread.rbegin());
  EXPECT_EQ(client.Drain(unread), unread.size());
  EXPECT_TRUE(Freed());
}

TEST_F(RoomTest, UnreadAnswersHoldBackOnlyThoseThatExceedTheirWindowToo) {
  TestServer server(options_);
  StalledClient client(server);
  for (int i = 0; i < 50; ++i) client.Start("Large", 400'000);
  EXPECT_EQ(client.AwaitAnswer(client.Start("Large", 15'000))["grpc-status"], "0");
  EXPECT_EQ(client.AwaitAnswer(client.Start("Large", 400'000, kMiB))["grpc-status"], "0");
  EXPECT_EQ(client.Drain({client.Start("Flood", 2 * kMiB)}), 1U);
  EXPECT_LT(budget_.used(), 2 * kMiB + kKept);
}

TEST_F(RoomTest, HeadersThatAreSmallOnTheWireAreCountedAndFreed) {
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  // The token is in the client's table after the first call: a byte each time.
  const std::vector<std::pair<std::string, std::string>> token = {
      {"token", std::string(2800, 't')}};
  for (std::int32_t id = 1; id < 4000; id += 2) {
    ASSERT_TRUE(client.SendRequest(id, "/test.Echo/Never", false, token));
  }
  EXPECT_EQ(client.AwaitAnswer(3999)["grpc-status"], "8");
  EXPECT_LT(budget_.used(), 4 * kMiB);
  ExpectServed(server);
  client.Abort();
  EXPECT_TRUE(Freed());
  EXPECT_TRUE(TestServer::Eventually([&] { return server.Calls() == 0; }));
}

TEST_F(RoomTest, HeadersFarBeyondTheLimitResetTheirStreamAlone) {
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  const std::vector<std::pair<std::string, std::string>> many(4000,
                                                              {"x-bomb", std::string(2800, 'b')});
  client.SendRequest(1, "/test.Echo/Unary", false, many);
  EXPECT_EQ(client.AwaitAnswer(1)["rst"], std::to_string(NGHTTP2_INTERNAL_ERROR));
  EXPECT_TRUE(client.Alive());
  EXPECT_TRUE(TestServer::Eventually([&] { return server.Calls() == 0; }));
}

TEST_F(RoomTest, ARequestThatDoesNotArriveWholeEndsInTime) {
  options_.patience = 20 * kMillisecond;
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  SendPart(client, 1, 60'000);
  SendPart(client, 3, 100'000);
  client.SendRequest(5, "/test.Echo/ClientStream", false);
  client.SendFrame(NGHTTP2_DATA, 0, 5, std::string("\0\0\0\1\0part", 9));
  for (const std::int32_t id : {1, 3}) EXPECT_EQ(client.AwaitAnswer(id)["grpc-status"], "4") << id;
  EXPECT_EQ(client.AwaitAnswer(5)["grpc-status"], "4");
  EXPECT_TRUE(client.Alive());
}

TEST_F(RoomTest, AnAnswerThatIsNotTakenEndsInTime) {
  options_.patience = 20 * kMillisecond;
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  client.SendFrame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4\0\0\0\0", 6));
  client.Cork();
  client.SendRequest(1, "/test.Echo/Unary", false);
  client.SendMessage(1, "x", true);
  client.Uncork();
  const auto reset = client.Await(NGHTTP2_RST_STREAM);
  ASSERT_TRUE(reset.has_value());
  EXPECT_EQ(reset->stream_id, 1);
  EXPECT_TRUE(TestServer::Eventually([&] { return server.Calls() == 0; }));
}

TEST_F(RoomTest, ACallThatIsWorkedOnAndAStreamThatIsQuietAreLeftAlone) {
  options_.patience = 10 * kMillisecond;
  TestServer server(options_);
  RawClient client(server.port());
  client.Handshake();
  client.Cork();
  client.SendRequest(1, "/test.Echo/Never", false);
  client.SendMessage(1, "x", true);
  client.SendRequest(3, "/test.Echo/Bidi", false);
  client.SendMessage(3, "x", false);
  client.Uncork();
  SendPart(client, 5, 60'000);
  SendPart(client, 7, 60'000);
  EXPECT_EQ(client.AwaitAnswer(7)["grpc-status"], "4");  // so they were looked at as well
  SendPart(client, 9, 60'000);
  EXPECT_EQ(client.AwaitAnswer(9)["grpc-status"], "4");
  EXPECT_EQ(server.Calls(), 2U);
}

TEST_F(RoomTest, WhenNearlyAllConnectionsAreTakenIdleOnesEnd) {
  constexpr std::size_t kConnectionsMax = 32;
  TestServer server(options_, kConnectionsMax);
  RawClient busy(server.port());
  busy.Handshake();
  busy.SendRequest(1, "/test.Echo/Never", false);
  ASSERT_TRUE(TestServer::Eventually([&] { return server.Calls() == 1; }));
  std::vector<std::unique_ptr<RawClient>> idle;
  for (std::size_t i = 0; i < 4 * kConnectionsMax; ++i) {
    idle.push_back(std::make_unique<RawClient>(server.port()));
    idle.back()->Handshake();
    // It is either open, or was refused for the moment.
    idle.back()->ReadFrame();
    EXPECT_LE(server.Connections(), kConnectionsMax);
  }
  EXPECT_TRUE(idle.front()->AwaitClosed());
  EXPECT_TRUE(busy.Alive());
  EXPECT_TRUE(TestServer::Eventually([&] {
    RawClient client(server.port());
    client.Handshake();
    return client.Alive();
  }));
}

}  // namespace
}  // namespace coppice::rpc
