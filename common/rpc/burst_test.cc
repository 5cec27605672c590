// Traffic of ordinary clients that the limits of a connection must let through.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <set>
#include <string>
#include <vector>

#include "common/base/coding.h"
#include "common/rpc/session.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {
namespace {

TEST(Burst, CancelingStreamsThatHadAResponseIsNotRateLimited) {
  ServerOptions options;
  options.reset_burst = 5;
  options.reset_per_second = 1;
  TestServer server(options);
  RawClient client(server.port());
  client.Handshake();
  for (std::int32_t id = 1; id < 40; id += 2) {
    client.SendRequest(id, "/test.Echo/Bidi", false);
    client.SendMessage(id, "x", false);
    ASSERT_TRUE(client.Await(NGHTTP2_DATA).has_value());
    client.SendFrame(NGHTTP2_RST_STREAM, 0, id, std::string("\0\0\0\x08", 4));
  }
  EXPECT_TRUE(TestServer::Eventually([&] { return server.Calls() == 0; }));
  EXPECT_EQ(server.Connections(), 1U);
}

TEST(Burst, LongLivedCallsRaiseTheStreamLimit) {
  ServerOptions options;
  options.streams_max = 4;
  TestServer server(options);
  RawClient client(server.port());
  client.Handshake();
  for (const std::int32_t id : {1, 3, 5, 7}) {
    client.SendRequest(id, "/test.Echo/Never", false);
    client.SendMessage(id, "x", true);
  }
  for (std::uint32_t limit = 0; limit <= options.streams_max;) {
    const auto settings = client.Await(NGHTTP2_SETTINGS);
    ASSERT_TRUE(settings.has_value());
    if (settings->payload.empty()) continue;
    ASSERT_EQ(settings->payload[1], NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
    limit = GetBe32(settings->payload.data() + 2);
    client.SendFrame(NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "");
  }
  EXPECT_TRUE(client.Alive());
}

TEST(Burst, TheInitialWindowShrinksWhileManyRequestsAreQueued) {
  ServerOptions options;
  options.client_bytes_max = 256U << 10;
  TestServer server(options);
  RawClient client(server.port());
  client.Handshake();
  client.SendFrame(NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "");
  constexpr int kRequests = 5;  // the last one passes a quarter of the limit
  const std::string half(15'000, 'x');
  std::string prefix(kPrefixSize, '\0');
  WritePrefix(prefix.data(), 30'000);
  for (std::int32_t id = 1; id < 2 * kRequests; id += 2) {
    client.SendRequest(id, "/test.Echo/Never", false);
    client.SendFrame(NGHTTP2_DATA, 0, id, prefix + half);
  }
  std::vector<std::uint32_t> windows;
  std::set<std::int32_t> completed;  // From 1.71 on, nghttp2 may update a stream's window twice.
  while (std::ssize(completed) < kRequests || windows.size() < 2) {
    const auto frame = client.ReadFrame();
    ASSERT_TRUE(frame.has_value());
    if (frame->type == NGHTTP2_SETTINGS && frame->payload.size() == 6) {
      windows.push_back(GetBe32(frame->payload.data() + 2));
      client.SendFrame(NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "");
    } else if (frame->type == NGHTTP2_WINDOW_UPDATE && frame->stream_id != 0 &&
               completed.insert(frame->stream_id).second) {
      client.SendFrame(NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, frame->stream_id, half);
    }
  }
  EXPECT_EQ(windows, (std::vector<std::uint32_t>{1024, kStreamWindow}));
  EXPECT_TRUE(TestServer::Eventually([&] { return server.counts().messages == kRequests; }));
}

TEST(Burst, AStreamThatIsNotReadGetsItsWindowBackWhenReadingResumes) {
  TestServer server;
  RawClient client(server.port());
  client.Handshake();
  client.SendRequest(1, "/test.Echo/Bidi", false);
  ASSERT_TRUE(TestServer::Eventually([&] { return server.Calls() == 1; }));
  const auto set_reading = [&](bool reading) {
    server.thread().Call(
        [&] { server.server().Find(server.counts().last_started)->SetReading(reading); });
  };
  set_reading(false);
  constexpr std::size_t kMessage = 15'000;
  constexpr std::size_t kTotal = 4 * (kMessage + kPrefixSize);
  static_assert(kTotal > kStreamWindow / 2, "less does not cause a WINDOW_UPDATE");
  for (int i = 0; i < 4; ++i) client.SendMessage(1, std::string(kMessage, 'x'), false);
  for (std::size_t echoed = 0; echoed < kTotal;) {
    const auto frame = client.ReadFrame();
    ASSERT_TRUE(frame.has_value());
    ASSERT_FALSE(frame->type == NGHTTP2_WINDOW_UPDATE && frame->stream_id == 1);
    if (frame->type == NGHTTP2_DATA) echoed += frame->payload.size();
  }
  set_reading(true);
  const auto update = client.Await(NGHTTP2_WINDOW_UPDATE);
  ASSERT_TRUE(update.has_value());
  EXPECT_EQ(update->stream_id, 1);
  EXPECT_EQ(GetBe32(update->payload.data()), kTotal);
}

}  // namespace
}  // namespace coppice::rpc
