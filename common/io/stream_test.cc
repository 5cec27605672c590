#include "common/io/stream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <thread>

#include "common/io/testing/fake_filter.h"
#include "common/io/testing/test_stream.h"

namespace coppice::io {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

std::string Text(std::size_t size) {
  std::string text;
  for (std::size_t i = 0; text.size() < size; ++i) text += std::to_string(i) + " ";
  return text;
}

// Two streams on a loop, both with a filter or both without one.
struct StreamPair : ::testing::TestWithParam<bool> {
  std::unique_ptr<StreamFilter> Filter(bool dialer, const std::string& name = "a friend") const {
    return GetParam() ? std::make_unique<FakeFilter>(dialer, name) : nullptr;
  }
  void Connect(const std::string& dialers_name = "a friend") {
    const auto [one, other] = NarrowPair();
    Stream dialed(one);
    dialed.SetFilter(Filter(true, dialers_name));
    Stream accepted(other);
    accepted.SetFilter(Filter(false));
    dialer = std::make_shared<TestStream>(loop, std::move(dialed));
    acceptor = std::make_shared<TestStream>(loop, std::move(accepted));
  }
  void Start() {
    dialer->Start();
    acceptor->Start();
  }
  ~StreamPair() override {
    for (const auto& end : {dialer, acceptor}) {
      if (end != nullptr) end->stream.Close();
    }
  }
  // Until `done`, which is asked whenever something came.
  void RunUntil(const std::function<bool()>& done) { RunLoopUntil(loop, {dialer, acceptor}, done); }
  static void RunLoopUntil(Loop& loop, const std::vector<std::shared_ptr<TestStream>>& ends,
                           const std::function<bool()>& done) {
    bool timed_out = false;
    const auto timer = loop.RunAt(loop.now() + 60 * kSecond, [&] {
      timed_out = true;
      loop.Stop();
    });
    for (const auto& end : ends) {
      end->on_input = [&] {
        if (done()) loop.Stop();
      };
    }
    loop.Run();
    loop.Cancel(timer);
    for (const auto& end : ends) end->on_input = nullptr;
    EXPECT_FALSE(timed_out);
  }

  Loop loop{"test"};
  std::shared_ptr<TestStream> dialer;
  std::shared_ptr<TestStream> acceptor;
};

INSTANTIATE_TEST_SUITE_P(, StreamPair, ::testing::Bool(),
                         [](const auto& info) { return info.param ? "Filtered" : "Plain"; });

// Either way at once: whoever waits to send has to go on reading, and a filter's answers come
// between.
TEST_P(StreamPair, BytesPassBothWaysThroughFullBuffers) {
  Connect();
  const std::string up = Text(700'000);
  const std::string down = Text(900'000);
  dialer->Send(up);
  acceptor->Send(down);
  Start();
  RunUntil([&] { return acceptor->in.size() >= up.size() && dialer->in.size() >= down.size(); });
  EXPECT_TRUE(acceptor->in == up);
  EXPECT_TRUE(dialer->in == down);
}

TEST_P(StreamPair, TheLastWordsComeBeforeTheEnd) {
  Connect();
  Start();
  const std::string text = Text(3000);
  dialer->Send(text);
  RunUntil([&] { return acceptor->in.size() == text.size(); });
  EXPECT_TRUE(dialer->stream.Finish());
  RunUntil([&] { return acceptor->ended; });
  EXPECT_EQ(acceptor->in, text);
  EXPECT_EQ(acceptor->end_reason, "closed by the peer");
}

// What was read and not used, what a filter knows and the bytes that still travel: nothing is lost,
// and what was read is heard of though the kernel has nothing more to say.
TEST_P(StreamPair, MovesToAnotherLoopWithAllThatItHolds) {
  Connect();
  Start();
  const std::string first = Text(5000);
  dialer->Send(first);
  RunUntil([&] { return acceptor->in.size() == first.size(); });
  Stream moving = acceptor->stream.Detach();
  EXPECT_FALSE(acceptor->stream.is_open());
  moving.Unread(acceptor->in.substr(1000));

  Loop other("other");
  auto there = std::make_shared<TestStream>(other, std::move(moving));
  there->Start();
  RunLoopUntil(other, {there}, [&] { return !there->in.empty(); });
  EXPECT_EQ(there->in, first.substr(1000));
  const std::string second = Text(300'000);
  there->Send(second);
  std::thread thread([&] { RunLoopUntil(other, {there}, [&] { return there->ended; }); });
  RunUntil([&] { return dialer->in.size() == second.size(); });
  dialer->stream.Close();
  thread.join();
  EXPECT_EQ(dialer->in, second);
  there->stream.Close();
}

// One stream with a filter; the test holds the other end of the wire.
struct FilteredStream : StreamPair {
  FilteredStream() {
    const auto [one, other] = NarrowPair();
    far = other;
    Stream stream(one);
    stream.SetFilter(std::make_unique<FakeFilter>(false, "a friend"));
    acceptor = std::make_shared<TestStream>(loop, std::move(stream));
  }
  ~FilteredStream() override { ::close(far); }

  void Say(std::string_view wire) {
    ASSERT_EQ(::write(far, wire.data(), wire.size()), static_cast<ssize_t>(wire.size()));
  }
  void Open() {
    std::string wire;
    FakeFilter::PutRecord('H', "a friend", wire);
    FakeFilter::PutRecord('F', "", wire);
    Say(wire);
  }
  std::string Hear() const {
    char buffer[65536];
    const ssize_t size = ::read(far, buffer, sizeof buffer);
    return {buffer, static_cast<std::size_t>(size > 0 ? size : 0)};
  }
  void Run(const std::function<bool()>& done) { RunLoopUntil(loop, {acceptor}, done); }

  int far = -1;
};

struct Filtered : FilteredStream {};
INSTANTIATE_TEST_SUITE_P(, Filtered, ::testing::Values(true), [](const auto&) { return "Stream"; });

TEST_P(Filtered, HoldsTheUsersBytesBackUntilTheHandshakeIsOver) {
  acceptor->Send("a word");
  acceptor->Start();
  EXPECT_EQ(Hear(), "");
  EXPECT_FALSE(acceptor->stream.ready());
  Open();
  Run([&] { return acceptor->opened; });
  EXPECT_TRUE(acceptor->out.empty());
  EXPECT_EQ(acceptor->stream.filter()->peer_name(), "a friend");
  const std::string wire = Hear();
  EXPECT_EQ(wire.front(), 'H');
  EXPECT_THAT(wire, Not(HasSubstr("a word")));
}

TEST_P(Filtered, SaysWhyItRefusesAndHearsItFromThePeer) {
  acceptor->Start();
  std::string wire;
  FakeFilter::PutRecord('H', FakeFilter::kStranger, wire);
  Say(wire);
  Run([&] { return acceptor->ended; });
  EXPECT_EQ(acceptor->end_reason, "no strangers");
  EXPECT_THAT(Hear(), HasSubstr("no strangers"));
}

TEST_P(Filtered, EndsWithItsPeersLastWordsWhileTheSocketIsStillOpen) {
  acceptor->Start();
  Open();
  std::string wire;
  FakeFilter::PutRecord('D', "\xe8\xe9", wire);  // "hi" with the first key
  FakeFilter::PutRecord('E', "", wire);
  Say(wire);
  Run([&] { return acceptor->ended; });
  EXPECT_EQ(acceptor->in, "hi");
  EXPECT_EQ(acceptor->end_reason, "closed by the peer");
}

TEST_P(Filtered, TellsOfAPeerThatLeavesDuringTheHandshake) {
  acceptor->Start();
  ::shutdown(far, SHUT_WR);
  Run([&] { return acceptor->ended; });
  EXPECT_EQ(acceptor->end_reason, "closed by the peer during the handshake");
}

// It asks for answers and reads none: what we hold for it is bounded.
TEST_P(Filtered, GivesUpAPeerThatDoesNotTakeItsAnswers) {
  acceptor->Start();
  Open();
  std::string wire;
  for (int i = 0; i < 300; ++i) FakeFilter::PutRecord('K', "", wire);
  std::size_t held_max = 0;
  std::function<void()> ask = [&] {
    (void)::write(far, wire.data(), wire.size());
    held_max = std::max(held_max, acceptor->stream.held_bytes());
    if (!acceptor->ended) loop.Post(ask);
  };
  loop.Post(ask);
  Run([&] { return acceptor->ended; });
  EXPECT_THAT(acceptor->end_reason, HasSubstr("does not take the answers"));
  EXPECT_LT(held_max, 5 * Stream::kHeldMax);
}

struct Broken final : StreamFilter {
  State Receive(std::string_view, std::string&, std::string&) override { return State::kFailed; }
  bool Send(std::string_view, std::string&) override { return false; }
  void End(std::string&) override {}
  std::string failure() const override { return "no key"; }
  std::size_t held_bytes() const override { return 0; }
  std::string_view protocol() const override { return {}; }
  std::string_view peer_name() const override { return {}; }
};

TEST(Stream, AFilterThatFailsBeforeAnyByteIsHeardOf) {
  Loop loop("test");
  const auto [one, other] = NarrowPair();
  Stream stream(one);
  stream.SetFilter(std::make_unique<Broken>());
  const auto end = std::make_shared<TestStream>(loop, std::move(stream));
  end->Start();
  StreamPair::RunLoopUntil(loop, {end}, [&] { return end->ended; });
  EXPECT_EQ(end->end_reason, "no key");
  ::close(other);
}

}  // namespace
}  // namespace coppice::io
