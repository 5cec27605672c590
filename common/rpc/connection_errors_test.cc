// Which frames end an HTTP/2 connection, and what the server logs about it.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <vector>

#include "common/base/log.h"
#include "common/rpc/client_session.h"
#include "common/rpc/nghttp2_limits.h"
#include "common/rpc/session.h"
#include "common/rpc/testing/manual_loop.h"
#include "common/rpc/testing/raw_client.h"

namespace coppice::rpc {
namespace {

class ConnectionErrors : public testing::Test,
                         public ServerSession::Host,
                         public ClientSession::Host,
                         public ClientConnection::Observer {
 protected:
  ConnectionErrors() {
    lines.clear();
    SetLogSink([](LogLevel, std::string_view line) { lines.emplace_back(line); }, LogLevel::kInfo);
    client_.SetAuthority("test");
  }
  ~ConnectionErrors() override { SetLogSink(nullptr, LogLevel::kWarn); }

  void WakeFlush() override {}
  io::Origin origin() const override { return io::Origin::FromBytes("\x7f\1\2\3", 4); }
  void OnMessage(std::uint64_t /*tag*/, std::string_view /*message*/) override {}
  void OnFinish(std::uint64_t /*tag*/, const Status& /*status*/) override { ++finished_; }

  static std::string Frames(int count, char type, char stream, char size) {
    std::string frame{0, 0, size, type, 0, 0, 0, 0, stream};
    frame.append(static_cast<std::size_t>(size), '\0');
    std::string frames;
    for (int i = 0; i < count; ++i) frames += frame;
    return frames;
  }
  template <typename Session>
  static std::string Output(Session& session) {
    std::string bytes;
    session.Produce(bytes, 1U << 20);
    return bytes;
  }
  // The server has no methods, so it refuses the call and resets its stream.
  bool CallIsAnswered() {
    const int before = finished_;
    client_.Start(client_.Prepare("/test.Echo/Nothing", {}, 0), nullptr, 0, *this);
    return server_.Receive(Output(client_)) && client_.Receive(Output(server_)) &&
           finished_ > before && !server_.finished() && !client_.finished();
  }
  void ConnectAndSend(const std::string& bytes) {
    ServerSession session(core_, *this, 0);
    session.Receive(bytes);
    Output(session);
  }

  static inline std::vector<std::string> lines;
  const std::string handshake_ = std::string(kPreface) + Frames(1, NGHTTP2_SETTINGS, 0, 0);
  int finished_ = 0;
  ManualLoop time_;
  ServerCore core_{time_.loop, ServerOptions(), {}, nullptr};
  ServerSession server_{core_, *this, 0};
  ClientSession client_{time_.loop, *this};
};

TEST_F(ConnectionErrors, TheServerIgnoresLateFrames) {
  ASSERT_TRUE(CallIsAnswered());
  EXPECT_TRUE(server_.Receive(Frames(50'000, NGHTTP2_DATA, 1, 1)));
  EXPECT_TRUE(CallIsAnswered());
}

TEST_F(ConnectionErrors, TheClientIgnoresLateFrames) {
  ASSERT_TRUE(CallIsAnswered());
  EXPECT_TRUE(client_.Receive(Frames(50'000, NGHTTP2_DATA, 1, 1)));
  EXPECT_TRUE(CallIsAnswered());
}

// This is twice what nghttp2 allows by default from 1.71 on.
TEST_F(ConnectionErrors, BothEndsMayQueueAFrameForEveryStream) {
  constexpr int kCalls = 10'000;
  ASSERT_TRUE(CallIsAnswered());
  const auto headers = client_.Prepare("/test.Echo/Nothing", {}, 0);
  for (int i = 0; i < kCalls; ++i) client_.Start(headers, nullptr, 0, *this);
  ASSERT_TRUE(client_.Receive(Frames(1, NGHTTP2_PING, 0, 8)));
  for (int turn = 0; turn < 1000 && finished_ <= kCalls; ++turn) {
    ASSERT_TRUE(server_.Receive(Output(client_)) && client_.Receive(Output(server_)));
  }
  EXPECT_EQ(finished_, kCalls + 1);
  EXPECT_TRUE(CallIsAnswered());
}

TEST_F(ConnectionErrors, AFloodOfIgnoredFramesGetsAtMostAGoAway) {
  constexpr char kUnknownType = 0x7f;
  ASSERT_TRUE(CallIsAnswered());
  const std::string frames = Frames(100'000, kUnknownType, 0, 0);
  for (int i = 0; i < 50; ++i) server_.Receive(frames);
  EXPECT_LT(Output(server_).size(), 100U);
  EXPECT_EQ(server_.finished(), HasGlitchLimit());
  if (!HasGlitchLimit()) return;
  EXPECT_THAT(lines, testing::ElementsAre(testing::HasSubstr("ENHANCE_YOUR_CALM")));
}

TEST_F(ConnectionErrors, EachReasonIsLoggedOncePerInterval) {
  for (int interval = 0; interval < 2; ++interval) {
    lines.clear();
    for (int i = 0; i < 3; ++i) {
      ConnectAndSend(handshake_ + Frames(1, NGHTTP2_DATA, 0, 1));
      ConnectAndSend(handshake_ + Frames(10, NGHTTP2_PING, 0, 8));
      ConnectAndSend("PRIVATE, and longer than the preface");
      time_.Advance(4 * kSecond);
    }
    EXPECT_THAT(lines, testing::ElementsAre(testing::HasSubstr("127.1.2.3:4: PROTOCOL_ERROR: DATA"),
                                            testing::HasSubstr("ENHANCE_YOUR_CALM: too_many_pings"),
                                            testing::HasSubstr("magic")));
  }
}

TEST_F(ConnectionErrors, AGracefulEndIsNotLogged) {
  ASSERT_TRUE(CallIsAnswered());
  server_.Drain();
  server_.Drain();
  Output(server_);
  EXPECT_TRUE(server_.finished());
  EXPECT_TRUE(lines.empty());
}

}  // namespace
}  // namespace coppice::rpc
