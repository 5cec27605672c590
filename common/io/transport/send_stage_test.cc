#include <gtest/gtest.h>
#include <sys/socket.h>

#include <array>
#include <thread>

#include "common/io/transport/asio_connection.h"

namespace coppice::io {
namespace {

// Two connections over a socket pair. The sender's writes from 100 bytes on go to other threads.
class SendStageTest : public ::testing::Test {
 protected:
  struct End final : ConnectionHandler {
    void OnOpen(Connection& /*connection*/) override {}
    void OnFrame(Connection& /*connection*/, const Frame& frame) override {
      payloads.emplace_back(frame.payload);
    }
    void OnClosed(Connection& /*connection*/, const Status& /*reason*/) override { ++closed; }
    TransportOptions options;
    std::shared_ptr<AsioConnection> connection;
    std::vector<std::string> payloads;
    int closed = 0;
  };

  SendStageTest() {
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, sockets_.data()), 0);
    sender_.options.send_stage.bytes_min = 100;
    sender_.options.send_stage.run = [this](auto work, auto done) {
      auto job = [this, work, done]() mutable {
        work();
        loop_.Post(std::move(done));
      };
      if (holds_) {
        held_ = std::move(job);
      } else {
        threads_.emplace_back(std::move(job));
      }
    };
    Open(sender_, sockets_[0]);
    Open(receiver_, sockets_[1]);
  }
  ~SendStageTest() override {
    for (std::thread& thread : threads_) thread.join();
  }

  void Open(End& end, int socket) {
    end.connection = std::make_shared<AsioConnection>(loop_, Stream(socket), end.options,
                                                      AsioConnection::Events{});
    end.connection->BeginAdopted({});
    end.connection->Start(end);
  }
  void Turn() {
    loop_.Post([this] { loop_.Stop(); });
    loop_.Run();
  }
  void Await(const std::function<bool()>& condition) {
    const Time deadline = loop_.Refresh() + 30 * kSecond;
    while (!condition() && loop_.now() < deadline) Turn();
    ASSERT_TRUE(condition());
  }
  // Alternates between the two ways to send.
  void Send(std::size_t bytes) {
    const std::string payload =
        sent_.emplace_back(std::string(bytes, 'x') + std::to_string(sent_.size()));
    const Frame frame{.type = FrameType::kRaft, .stream = {}, .payload = payload};
    if (sent_.size() % 2 == 0) return sender_.connection->Send(frame);
    sender_.connection->SendEncoded(frame, payload.size(),
                                    [payload](std::string& out) { out += payload; });
  }
  void HoldAWrite() {
    holds_ = true;
    Send(1000);
    Await([this] { return held_ != nullptr; });
  }

  Loop loop_{"test"};
  std::array<int, 2> sockets_{};
  End sender_;
  End receiver_;
  std::vector<std::string> sent_;
  std::vector<std::thread> threads_;
  bool holds_ = false;
  std::function<void()> held_;
};

TEST_F(SendStageTest, SmallWritesStayOnTheLoop) {
  Send(10);
  Await([this] { return receiver_.payloads == sent_; });
  EXPECT_TRUE(threads_.empty());
}

TEST_F(SendStageTest, FramesKeepTheirOrderThroughAFullSocket) {
  for (int i = 0; i < 100; ++i) {
    Send(i % 17 == 0 ? 500'000 : i % 3 * 100);
    if (i % 5 < 3) Turn();
  }
  Await([this] { return receiver_.payloads.size() == sent_.size(); });
  EXPECT_TRUE(receiver_.payloads == sent_);
  EXPECT_FALSE(threads_.empty());
}

TEST_F(SendStageTest, ReadsAndLaterFramesWaitForTheWorker) {
  HoldAWrite();
  Send(10);
  receiver_.connection->Send({.type = FrameType::kRaft, .stream = {}, .payload = "back"});
  for (int i = 0; i < 5; ++i) Turn();
  EXPECT_GT(sender_.connection->unsent_bytes(), 1010);
  EXPECT_TRUE(sender_.payloads.empty() && receiver_.payloads.empty());
  held_();
  Await([this] { return receiver_.payloads == sent_ && sender_.payloads.size() == 1; });
}

TEST_F(SendStageTest, CloseSendsWhatTheWorkerHasNotBegun) {
  HoldAWrite();
  Send(10);
  sender_.connection->Close(MakeStatus(StatusCode::kCancelled, "enough"));
  Await([this] { return receiver_.closed == 1; });
  held_();
  Turn();
  EXPECT_EQ(receiver_.payloads, sent_);
  EXPECT_EQ(sender_.closed, 1);
}

TEST_F(SendStageTest, TheWorkersWriteErrorClosesTheConnection) {
  HoldAWrite();
  ASSERT_EQ(shutdown(sockets_[0], SHUT_WR), 0);
  held_();
  Turn();
  Turn();
  EXPECT_EQ(sender_.closed, 1);
}

}  // namespace
}  // namespace coppice::io
