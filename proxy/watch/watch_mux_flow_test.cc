#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>

#include "proxy/testing/watch_test_sink.h"
#include "proxy/testing/watch_world.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {
namespace {

constexpr Micros kFarTrip = 100 * kMillisecond;
constexpr Micros kFlowStep = 5 * kMillisecond;
constexpr std::size_t kFlowValueBytes = 50'000;

// A mux whose only backend is 100 ms away.
class FarMux {
 public:
  explicit FarMux(const WatchMuxOptions& options = {}) : world(0, options) {
    world.link_options = {};
    world.backends.push_back(std::make_unique<HubBackend>());
    id_ = world.Connect(0);
  }

  void Write(std::size_t events) {
    for (std::size_t i = 0; i < events; ++i) {
      world.model.Commit({{"k", std::string(kFlowValueBytes, 'v')}});
    }
    world.Apply(*world.backends[0], world.model.revision());
  }

  void Open(TestSink& sink, Revision start) {
    world.Prepare(sink, {.range = mvcc::KeyRange::FromWire("k", ""), .start = start});
    while (!world.mux.TryOpen(*sink.watcher)) Step();
  }

  // The client takes `events` more, and then its sink is full.
  void Drain(TestSink& sink, std::uint64_t events) {
    sink.room = events;
    if (!std::exchange(sink.writable, true)) world.mux.Drained(sink);
  }

  void Step() {
    world.mux.Poll(world.now);
    Link& link = *world.links.at(id_);
    for (OwnedFrame& frame : std::exchange(link.to_backend, {})) {
      opened += frame.frame.type == io::FrameType::kWatchCreate ? 1 : 0;
      on_the_way_.emplace_back(world.now + kFarTrip, std::move(frame));
    }
    world.now += kFlowStep;
    for (; !on_the_way_.empty() && on_the_way_[0].first <= world.now; on_the_way_.pop_front()) {
      link.to_backend.push_back(std::move(on_the_way_[0].second));
      world.ServerTurn(link);
    }
    while (world.AskHistory(link.backend)) world.AnswerHistory(link.backend, 10);
    world.ServerTurn(link);
    while (!link.to_proxy.empty()) {
      world.ProxyTurn(id_);
      most_held = std::max(most_held, world.mux.ring_bytes());
    }
  }

  // Steps until `sink` has `events`, and returns how long that took; at most a minute.
  Micros Await(TestSink& sink, std::size_t events, std::uint64_t per_step = UINT64_MAX) {
    const Time began = world.now;
    while (sink.events.size() < events && world.now < began + 60 * kSecond) {
      Drain(sink, per_step);
      Step();
    }
    return world.now - began;
  }

  World world;
  int opened = 0;  // streams
  std::size_t most_held = 0;

 private:
  ConnectionId id_;
  std::deque<std::pair<Time, OwnedFrame>> on_the_way_;
};

double MegabytesPerSecond(std::size_t events, Micros time) {
  return static_cast<double>(events * kFlowValueBytes) / static_cast<double>(time);
}

TEST(WatchMuxFlow, AFarCatchUpExceedsThirtyMegabytesASecond) {
  TestSink sink;
  FarMux far;
  far.Write(800);
  far.Open(sink, 2);
  EXPECT_GT(MegabytesPerSecond(800, far.Await(sink, 800)), 30);
}

TEST(WatchMuxFlow, AFarCatchUpWaitsForAClientThatIsFullAgainAndAgain) {
  TestSink sink;
  FarMux far;
  far.Write(1000);
  far.Open(sink, 2);
  EXPECT_GT(MegabytesPerSecond(1000, far.Await(sink, 1000, 5)), 30) << "it takes 50 MB/s";
  EXPECT_EQ(far.opened, 2) << "the main upstream and one catch-up";
}

TEST(WatchMuxFlow, AFarSubscriptionKeepsUpWithThirtyMegabytesASecond) {
  TestSink sink;
  FarMux far;
  far.Open(sink, 0);
  for (int i = 0; i < 300; ++i) {
    far.Write(3);
    far.Step();
  }
  EXPECT_LE(far.Await(sink, 900), kFarTrip);
}

TEST(WatchMuxFlow, AStalledClientHoldsABoundedQueueAndOnlyForAWhile) {
  TestSink sink;
  FarMux far({.rings_bytes = 8U << 20});
  far.Write(400);
  far.Open(sink, 2);
  sink.room = 100;
  for (int i = 0; i < 400; ++i) far.Step();
  EXPECT_EQ(sink.events.size(), 100U);
  EXPECT_GT(far.most_held, 1U << 20);
  EXPECT_LE(far.most_held, 2U << 20);
  EXPECT_EQ(far.world.mux.ring_bytes(), 0U);
  EXPECT_EQ(far.world.mux.upstreams(), 1U);
  far.Await(sink, 400);
  EXPECT_EQ(sink.events.size(), 400U);
}

TEST(WatchMuxFlow, ASlowClientYieldsTheCatchUpToAWaitingOne) {
  TestSink slow;
  TestSink fast;
  FarMux far;
  far.Write(400);
  far.Open(slow, 2);
  far.Await(slow, 10, 1);
  far.Open(fast, 2);
  for (int i = 0; i < 300 && fast.events.size() < 400; ++i) {
    if (i % 10 == 0) far.Drain(slow, 1);
    far.Step();
  }
  EXPECT_EQ(fast.events.size(), 400U);
  EXPECT_LT(slow.events.size(), 100U);
}

}  // namespace
}  // namespace coppice::proxy
