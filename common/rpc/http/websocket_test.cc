#include <gmock/gmock.h>

#include "common/base/budget.h"
#include "common/rpc/http/websocket_codec.h"
#include "common/rpc/testing/http1_fixture.h"
#include "common/rpc/testing/raw_client.h"
#include "common/rpc/testing/websocket_frames.h"

namespace coppice::rpc {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::StartsWith;

struct WebSocket : Http1Fixture {
  void Open(const std::string& method) {
    ASSERT_THAT(Turn(UpgradeRequest("/v3/" + method)), StartsWith("HTTP/1.1 101"));
  }
  // A server's frame of fewer than 126 bytes.
  static std::string Frame(const std::string& payload, char first = '\x81') {
    return std::string{first, static_cast<char>(payload.size())} + payload;
  }
  static std::string CloseFrame(int code, const std::string& reason = "") {
    return Frame(std::string{static_cast<char>(code >> 8), static_cast<char>(code)} + reason,
                 '\x88');
  }
  const std::string too_big = CloseFrame(1009, "request is larger than 300000 bytes");
};

TEST_F(WebSocket, TheHandshakeCarriesMetadataAndMayBeFollowedAtOnceByAFrame) {
  EXPECT_THAT(Turn(UpgradeRequest("/v3/Unary", "Sec-WebSocket-Protocol: Bearer, secret\r\n") +
                   ClientFrame("metadata")),
              AllOf(HasSubstr("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"),
                    HasSubstr("Sec-WebSocket-Protocol: Bearer\r\n"), HasSubstr("|secret|")));
}

TEST_F(WebSocket, OtherVersionsAndOriginsAreRefused) {
  EXPECT_THAT(Turn(UpgradeRequest("/v3/Bidi", "Sec-WebSocket-Version: 8\r\n")),
              AllOf(StartsWith("HTTP/1.1 400"), HasSubstr("Sec-WebSocket-Version: 13\r\n")));
  EXPECT_THAT(Turn(UpgradeRequest("/v3/Bidi", "Origin: null\r\n")), StartsWith("HTTP/1.1 403"));
  EXPECT_EQ(service.counts().started, 0);
}

TEST_F(WebSocket, RequestsAreIndependentOfMessageBoundaries) {
  Open("Bidi");
  EXPECT_EQ(Turn(ClientFrame(R"({1} {"\"}"}{3)")), Frame("{1}") + Frame(R"({"\"}"})"));
  EXPECT_EQ(Turn(ClientFrame("{}}", 0x82) + ClientFrame("")), Frame("{3\n{}}"));
}

TEST_F(WebSocket, APingMayComeBetweenFragments) {
  Open("Bidi");
  std::string out;
  for (const char c : ClientFrame("{a", 0x01) + ClientFrame("hi", 0x89) + ClientFrame("b}", 0x80)) {
    out += Turn({&c, 1});
  }
  EXPECT_EQ(out, Frame("hi", '\x8a') + Frame("{ab}"));
}

TEST_F(WebSocket, AUnaryCallTakesOneRequestAndCloses) {
  Open("Unary");
  EXPECT_EQ(Turn(ClientFrame("{1}{2}")), Frame("{1}") + CloseFrame(1000));
  EXPECT_TRUE(Closed());
}

TEST_F(WebSocket, ACloseFrameIsEchoedAndEndsTheCall) {
  Open("Bidi");
  EXPECT_EQ(Turn(ClientFrame("\x03\xe8", 0x88)), CloseFrame(1000));
  EXPECT_EQ(service.counts().done, 1);
  EXPECT_EQ(session.held_bytes(), 0U);
}

TEST_F(WebSocket, AnUnmaskedFrameIsAProtocolError) {
  Open("Bidi");
  EXPECT_EQ(Turn(Frame("{}")), CloseFrame(1002));
  EXPECT_TRUE(Closed());
}

TEST_F(WebSocket, FramingIsCheckedWhereverTheInputIsSplit) {
  using std::string_literals::operator""s;
  const std::string mask(4, '\0');
  const std::string violation = CloseFrame(1002);
  const struct {
    std::string in;
    std::string out;
    std::string lines{};
  } cases[] = {
      {"\x81\x85\x01\x02\x03\x04````d", "", "abcde\n"},
      {ClientFrame("\xc3", 0x01) + ClientFrame("", 0x8a) + ClientFrame("\xa9", 0x80), "",
       "\xc3\xa9\n"},
      {ClientFrame("\xff", 0x82), "", "\xff\n"},
      {ClientFrame("\xc3"), CloseFrame(1007)},
      {ClientFrame("\xed\xa0\x80"), CloseFrame(1007)},
      {ClientFrame("reserved bit", 0xc1), violation},
      {ClientFrame("reserved opcode", 0x83), violation},
      {ClientFrame("reserved opcode", 0x8b), violation},
      {ClientFrame("continues nothing", 0x80), violation},
      {ClientFrame("", 0x01) + ClientFrame("interrupts a message"), violation},
      {ClientFrame("fragmented ping", 0x09), violation},
      {ClientFrame(std::string(126, 'p'), 0x89), violation},
      {"\x81\xfe\0\x7d"s + mask, violation},
      {"\x81\xff\0\0\0\0\0\0\xff\xff"s + mask, violation},
      {"\x81\xff\x80\0\0\0\0\0\0\0"s + mask, violation},
      {"\x81\xff\0\0\0\x01\0\0\0\0"s + mask, too_big},
      {ClientFrame("", 0x88) + ClientFrame("ignored"), Frame("", '\x88')},
      {ClientFrame("\x0f\xa0why", 0x88), CloseFrame(4000, "why")},
      {ClientFrame("\x03", 0x88), violation},
      {ClientFrame("\x03\xed", 0x88), violation},
      {ClientFrame("\x03\xf4", 0x88), CloseFrame(1012)},
      {ClientFrame("\x03\xf5", 0x88), CloseFrame(1013)},
      {ClientFrame("\x03\xf6", 0x88), CloseFrame(1014)},
      {ClientFrame("\x03\xf7", 0x88), violation},
      {ClientFrame("\x03\xe8\xff", 0x88), CloseFrame(1007)},
  };
  for (const auto& expected : cases) {
    SCOPED_TRACE(::testing::PrintToString(expected.in));
    for (std::size_t split = 0; split < expected.in.size(); ++split) {
      WebSocketCodec codec(kBodyMax);
      std::string lines;
      std::string out;
      codec.Receive(expected.in.substr(0, split), lines);
      codec.Receive(expected.in.substr(split), lines);
      codec.Produce(out);
      EXPECT_EQ(lines, expected.lines);
      EXPECT_EQ(out, expected.out);
      EXPECT_EQ(codec.closed(), !out.empty());
    }
  }
}

TEST_F(WebSocket, SentFramesHaveTheShortestLength) {
  for (const std::size_t size : {125U, 126U, 65'535U, 65'536U}) {
    const std::string text(size, 'x');
    std::string expected = ClientFrame(text);
    expected.erase(expected.size() - size - 4, 4)[1] &= 0x7f;  // without the mask
    WebSocketCodec codec(kBodyMax);
    std::string out;
    codec.SendText(text);
    codec.Produce(out);
    EXPECT_EQ(out, expected) << size;
  }
}

TEST_F(WebSocket, AMalformedFirstRequestIsReported) {
  Open("Endless");
  EXPECT_EQ(Turn(ClientFrame("bad")), Frame("error: a bad body") + CloseFrame(1000));
}

TEST_F(WebSocket, AMalformedLaterRequestIsReportedAndEndsTheCall) {
  Open("Endless");
  EXPECT_EQ(Turn(ClientFrame("{1}") + ClientFrame("bad")),
            Frame("{1}") + Frame("error: a bad body") + CloseFrame(1000));
  EXPECT_EQ(service.counts().messages, 1);
  EXPECT_TRUE(Closed());
}

TEST_F(WebSocket, FragmentsAreCountedAndLimited) {
  Open("Bidi");
  EXPECT_EQ(Turn(ClientFrame(std::string(kBodyMax, ' '), 0x01)), "");
  EXPECT_GE(session.held_bytes(), kBodyMax);
  EXPECT_EQ(Turn(ClientFrame("{}", 0x80)), too_big);
  EXPECT_EQ(service.counts().messages, 0);
}

TEST_F(WebSocket, ARequestThatSpansMessagesIsLimited) {
  Open("Bidi");
  const std::string half = ClientFrame(std::string(kBodyMax / 2, '{'));
  EXPECT_EQ(Turn(half), "");
  EXPECT_EQ(Turn(half), too_big);
}

TEST_F(WebSocket, AnIncompleteRequestTimesOutButAnIdleStreamDoesNot) {
  Open("Bidi");
  for (int i = 0; i < 2; ++i) session.Tick(now += core.options.patience);
  EXPECT_EQ(Turn(ClientFrame("{")), "");
  for (int i = 0; i < 2; ++i) session.Tick(now += core.options.patience);
  EXPECT_EQ(Turn(), CloseFrame(1008, "timed out waiting for a complete JSON request"));
}

TEST_F(WebSocket, ShutdownSendsTheErrorBeforeTheCloseFrame) {
  Open("Endless");
  session.Drain();
  EXPECT_EQ(Turn(), Frame("error: going away") + CloseFrame(1001));
}

TEST_F(WebSocket, ABurstIsSpreadOverTurns) {
  Open("Bidi");
  std::string burst;
  for (int i = 0; i < 1000; ++i) burst += "{}";
  Turn(ClientFrame(burst));
  EXPECT_LT(service.counts().messages, 100);
  for (int i = 0; i < 20; ++i) Turn();
  EXPECT_EQ(service.counts().messages, 1000);
}

TEST_F(WebSocket, AHandlerCanPauseRequests) {
  struct Pausing final : CallHandler {
    void OnMessage(Call& call, std::string_view /*message*/) override {
      ++messages;
      paused = &call;
      call.SetReading(false);
    }
    Call* paused = nullptr;
    int messages = 0;
  } handler;
  ServerCore own_core(loop, Options(), {{"/test.Echo/Pausing", true, true, &handler}}, nullptr);
  Http1Session own(own_core, *this);
  std::string out;
  own.Receive(UpgradeRequest("/v3/Pausing") + ClientFrame("{}{}" + std::string(100'000, ' ')), out);
  for (const int expected : {1, 2, 2}) {
    EXPECT_FALSE(own.wants_bytes());
    own.Produce(out);
    Turn();
    ASSERT_EQ(handler.messages, expected);
    handler.paused->SetReading(true);
  }
  EXPECT_TRUE(own.wants_bytes());
}

TEST_F(WebSocket, ResponsesWaitForASlowClient) {
  Open("Flood");
  socket_backlog = Call::kHighWater;
  EXPECT_EQ(Turn(ClientFrame("1048576")), "");
  EXPECT_EQ(Turn(), "");
  socket_backlog = 0;
  std::size_t bytes = 0;
  for (int i = 0; i < 10; ++i) bytes += Turn().size();
  EXPECT_EQ(bytes, std::size_t{1024} * (4 + 1024) + CloseFrame(1000).size());
}

TEST_F(WebSocket, AClientThatDoesNotReadIsThrottledAndLosesNothing) {
  Budget budget(256U << 20);
  ServerOptions options = Options();
  options.memory = &budget;
  TestServer server(options);
  RawClient client(server.port());
  client.Send(UpgradeRequest("/v3/Bidi"));
  ASSERT_THAT(client.ReadSome(), StartsWith("HTTP/1.1 101"));
  const std::string request = "{" + std::string(10'000, 'x') + "}";
  std::size_t sent = 0;
  while (client.Send(ClientFrame(request))) ASSERT_LT(++sent, 20'000U);
  EXPECT_LT(budget.used(), 4U << 20);
  for (std::size_t received = 0; received < sent * (4 + request.size());) {
    const std::size_t size = client.ReadSome().size();
    ASSERT_GT(size, 0U);
    received += size;
  }
}

}  // namespace
}  // namespace coppice::rpc
