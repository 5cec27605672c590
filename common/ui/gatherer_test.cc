#include "common/ui/gatherer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <optional>

#include "common/io/testing/memory_transport.h"

namespace coppice::ui {
namespace {

using testing::HasSubstr;
using testing::Not;

struct SteppedClock final : Clock {
  Time Now() const override { return now; }
  std::int64_t UnixMicros() const override { return now; }
  Time now = 100 * kSecond;
};

// A learner at the other end of a peer connection.
struct FakeLearner final : io::ConnectionHandler {
  void OnOpen(io::Connection& connection) override {
    ++open;
    latest = &connection;
    const std::string state = replica::EncodeNodeState({});
    io::Frame frame;
    frame.type = io::FrameType::kNodeState;
    frame.payload = state;
    connection.Send(frame);
  }
  void OnFrame(io::Connection& connection, const io::Frame& /*frame*/) override {
    Sample sample;
    sample.mutable_own()->set_id(id.value());
    sample.mutable_own()->set_clock_us(static_cast<std::uint64_t>(++asked));
    sample.mutable_own()->mutable_state();
    if (!hangs) SendSample(connection, sample);
  }
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override { --open; }

  NodeId id;
  io::Connection* latest = nullptr;
  bool hangs = false;
  int open = 0;
  int asked = 0;
  std::unique_ptr<io::Transport> transport;
};

class GathererTest : public testing::Test {
 protected:
  GathererTest() : transport(Join(1)) {
    sampler.AddLoop(loop,
                    [](Sampler::Draft& draft) { draft.sample.mutable_own()->mutable_state(); });
    roster.self = NodeId(1);
    roster.nodes.emplace_back().id = NodeId(1);
    gatherer.emplace(
        loop, *transport, sampler, [this] { return roster; }, [] { return Index(); });
  }
  ~GathererTest() override {
    gatherer.reset();
    network.DeliverAll();
  }

  std::unique_ptr<io::Transport> Join(std::uint64_t id) {
    io::TransportOptions options;
    options.hello.node_id = id;
    return network.Join(options);
  }
  FakeLearner& AddLearner() {
    FakeLearner& learner = learners.emplace_back();
    const auto port = static_cast<std::uint16_t>(learners.size() + 1);
    learner.id = NodeId(port);
    learner.transport = Join(port);
    network.Listen(*learner.transport, "far", port,
                   [&learner](const io::Hello&) { return &learner; });
    replica::Registration& node = roster.nodes.emplace_back();
    node.id = learner.id;
    node.peer_urls = {"http://far:" + std::to_string(port)};
    return learner;
  }
  void Pass(Micros duration) {
    for (const Time end = clock.now + duration; clock.now < end;) {
      clock.now += 10 * kMillisecond;
      loop.DriveWake();
      loop.DriveTurn([this] { network.DeliverAll(); });
    }
  }
  // The report, if it comes within `patience`. A second passes in all.
  std::string Poll(Micros patience = 100 * kMillisecond) {
    const auto report = std::make_shared<std::string>();
    gatherer->Get([report](const Gatherer::RoundPtr& round) { *report = round->json; });
    Pass(patience);
    std::string in_time = *report;
    Pass(kSecond - patience);
    return in_time;
  }

  SteppedClock clock;
  io::Loop loop{"test", clock};
  io::MemoryNetwork network;
  metrics::Registry metrics;
  Sampler sampler{NodeId(1), 0, metrics};
  std::deque<FakeLearner> learners;
  std::unique_ptr<io::Transport> transport;
  Roster roster;
  std::optional<Gatherer> gatherer;
};

TEST_F(GathererTest, DoesNothingWhileNobodyLooks) {
  const FakeLearner& learner = AddLearner();
  Pass(kSecond);
  EXPECT_EQ(learner.open, 0);
  EXPECT_EQ(loop.NextTimer(), kNever);
  Poll();
  EXPECT_EQ(learner.open, 1);
  Pass(Gatherer::kIdleAfter);
  EXPECT_EQ(learner.open, 0);
  EXPECT_EQ(learner.asked, 1);
  EXPECT_EQ(loop.NextTimer(), kNever);
}

TEST_F(GathererTest, RequestsShareARound) {
  const FakeLearner& learner = AddLearner();
  std::vector<Gatherer::RoundPtr> reports;
  for (int i = 0; i < 50; ++i) {
    gatherer->Get([&reports](Gatherer::RoundPtr round) { reports.push_back(std::move(round)); });
    Pass(10 * kMillisecond);
  }
  EXPECT_EQ(learner.asked, 1);
  ASSERT_EQ(reports.size(), 50U);
  EXPECT_THAT(reports, testing::Each(reports.front()));
}

TEST_F(GathererTest, AHungNodeDelaysOnlyTheFirstRounds) {
  FakeLearner& learner = AddLearner();
  Poll();
  learner.hangs = true;
  EXPECT_NE(Poll(Gatherer::kRoundTimeout + 20 * kMillisecond), "");
  Poll();
  Poll();
  EXPECT_THAT(Poll(), HasSubstr(R"("contact":"silent")"));
  learner.hangs = false;
  Poll();
  EXPECT_THAT(Poll(), Not(HasSubstr("silent")));
}

TEST_F(GathererTest, APauseInPollingDoesNotMakeNodesSilent) {
  AddLearner();
  Poll();
  Pass(5 * kSecond);
  EXPECT_THAT(Poll(), testing::ContainsRegex(R"("contact":"ok".*"contact":"ok")"));
}

TEST_F(GathererTest, ItsOwnStallIsNotBlamedOnOthers) {
  FakeLearner& learner = AddLearner();
  Poll();
  learner.latest->Close(MakeStatus(StatusCode::kUnavailable, "the peer is silent"));
  clock.now += 6 * kSecond;
  Pass(10 * kMillisecond);
  EXPECT_THAT(Poll(), testing::ContainsRegex(R"("contact":"ok".*"contact":"ok")"));

  learner.hangs = true;
  std::string interrupted;
  gatherer->Get([&interrupted](const Gatherer::RoundPtr& round) { interrupted = round->json; });
  Pass(50 * kMillisecond);
  clock.now += 20 * kSecond;
  Pass(50 * kMillisecond);
  EXPECT_THAT(interrupted, testing::AllOf(HasSubstr("connecting"), Not(HasSubstr("silent"))));
}

TEST_F(GathererTest, AnotherNodeAtThePeerUrlIsNotTakenForIt) {
  const FakeLearner& learner = AddLearner();
  roster.nodes.back().id = NodeId(99);
  EXPECT_THAT(Poll(), HasSubstr(R"("contact":"unreachable")"));
  EXPECT_EQ(learner.asked, 0);
}

TEST_F(GathererTest, AProxyIsNotCalledSilentIfNoVoterCanAskIt) {
  AddLearner();
  roster.nodes.back().peer_urls = {"http://far:99"};  // nothing listens there
  roster.nodes.back().role = NodeRole::kVoter;
  roster.nodes.emplace_back().id = NodeId(50);
  roster.nodes.back().role = NodeRole::kProxy;
  for (int i = 0; i < 5; ++i) Poll();
  EXPECT_THAT(Poll(), testing::ContainsRegex(R"("contact":"skipped"[^}]*"role":"proxy")"));
}

TEST_F(GathererTest, ConnectionsAreLimited) {
  for (std::size_t i = 0; i < Gatherer::kLinksMax + 5; ++i) AddLearner();
  for (int i = 0; i < 5; ++i) Poll();
  EXPECT_THAT(Poll(), HasSubstr(R"("contact":"skipped")"));
  std::size_t open = 0;
  for (const FakeLearner& learner : learners) open += static_cast<std::size_t>(learner.open);
  EXPECT_EQ(open, Gatherer::kLinksMax);
}

}  // namespace
}  // namespace coppice::ui
