// Many proxies that watch the same ranges, over a few learners: who encodes an event, and how
// often.
#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/mvcc/testing/watch_model.h"
#include "common/replica/watch/watch_connection.h"
#include "common/replica/watch/watch_hub.h"
#include "proxy/routing/watch_chooser.h"
#include "proxy/testing/watch_test_sink.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {
namespace {

constexpr int kProxies = 200;
constexpr int kRanges = 50;
constexpr int kLearners = 5;
constexpr int kLoops = 2;  // of each learner; proxies' connections are spread over them

// A learner's loop.
struct LearnerLoop {
  replica::WatchHub hub{{}, 1, 0};
};

struct LearnerLoops {
  NodeId id;
  LearnerLoop loops[kLoops];
};

// A connection to a loop of a learner: what its end sends is kept until the proxy takes it.
struct LinkToLearner final : replica::FrameOut {
  struct Sent {
    io::Frame frame;
    std::string payload;
  };
  LinkToLearner(LearnerLoop& loop, Time now) : server({}, loop.hub, *this, now) {}
  void Send(const io::Frame& frame, std::span<const std::string_view> pieces) override {
    to_proxy.push_back({frame, {}});
    for (const std::string_view piece : pieces) to_proxy.back().payload.append(piece);
  }
  std::size_t unsent_bytes() const override { return 0; }

  std::deque<Sent> to_proxy;
  replica::WatchConnection server;
};

// A proxy's loop with a watcher of each range. ChooseForWatch says where each goes.
class WatchingProxy final : public WatchBackends {
 public:
  WatchingProxy(std::vector<std::unique_ptr<LearnerLoops>>& learners, int number)
      : learners_(learners), number_(number) {
    table_.Update(kSecond);  // for ever: no learner falls silent
  }

  void Connect(std::size_t learner, Time now) {
    const BackendId backend = table_.Add();
    replica::NodeState state;
    state.id = learners_[learner]->id;
    state.role = NodeRole::kLearner;
    state.ready = true;
    state.staleness = 0;
    table_.Heard(backend, state, kSecond);
    links_[backend + 1] =
        std::make_unique<LinkToLearner>(learners_[learner]->loops[number_ % kLoops], now);
    mux_.OnBackendUp(now);
  }
  void Watch(const mvcc::KeyRange& range) {
    sinks_.push_back(std::make_unique<TestSink>());
    sinks_.back()->spec.range = range;
    sinks_.back()->watcher = mux_.Prepare(sinks_.back()->spec, *sinks_.back());
  }
  void Turn(Time now) {
    now_ = now;
    for (auto& [id, link] : links_) {
      link->server.OnTurn(now, 1);
      while (!link->to_proxy.empty()) {
        LinkToLearner::Sent sent = std::move(link->to_proxy.front());
        link->to_proxy.pop_front();
        sent.frame.payload = sent.payload;
        ASSERT_TRUE(mux_.OnFrame(now, id, sent.frame));
      }
    }
    for (const auto& sink : sinks_) {
      if (std::exchange(sink->ready, false)) mux_.TryOpen(*sink->watcher);
    }
    mux_.Poll(now);
  }
  std::size_t events() const {
    std::size_t count = 0;
    for (const auto& sink : sinks_) count += sink->events.size();
    return count;
  }

  ConnectionId Choose(const mvcc::KeyRange& range, ConnectionId /*except*/,
                      Opening /*opening*/) override {
    const auto backend = ChooseForWatch(table_, {.hash = HashOfWatched(range)});
    return backend ? *backend + 1 : kNoConnection;
  }
  ConnectionId ChooseFresher(const mvcc::KeyRange& /*range*/, ConnectionId /*than*/) override {
    return kNoConnection;
  }
  void Send(ConnectionId connection, const io::Frame& frame) override {
    ASSERT_TRUE(links_.at(connection)->server.OnFrame(now_, frame));
  }

 private:
  std::vector<std::unique_ptr<LearnerLoops>>& learners_;
  const int number_;
  Time now_ = 0;
  BackendTable table_;
  std::map<ConnectionId, std::unique_ptr<LinkToLearner>> links_;
  std::vector<std::unique_ptr<TestSink>> sinks_;
  WatchMux mux_{{}, *this};
};

class WatchFanOut : public testing::Test {
 protected:
  WatchFanOut() {
    Rng rng(1, 0);
    for (int i = 0; i < kLearners; ++i) {
      learners_.push_back(std::make_unique<LearnerLoops>());
      learners_.back()->id = NodeId(rng.Next());
    }
    for (int i = 0; i < kProxies; ++i)
      proxies_.push_back(std::make_unique<WatchingProxy>(learners_, i));
  }

  static std::string KeyOf(int range) { return "/config/" + std::to_string(range) + "/a"; }
  static mvcc::KeyRange RangeOf(int range) {
    const std::string prefix = "/config/" + std::to_string(range);
    return mvcc::KeyRange::FromWire(prefix + "/", prefix + "0");
  }

  void Run(Micros time) {
    for (const Time until = now_ + time; now_ < until; now_ += 100 * kMillisecond) {
      for (auto& proxy : proxies_) proxy->Turn(now_);
    }
  }
  // Changes a key of each range; returns how often an event was encoded, by all learners together.
  std::uint64_t EncodedForAWriteToEach() {
    const std::uint64_t before = Encoded();
    for (int range = 0; range < kRanges; ++range) {
      const mvcc::EventBatchPtr batch = model_.Commit({{KeyOf(range), "value"}});
      for (auto& learner : learners_) {
        for (LearnerLoop& loop : learner->loops) loop.hub.OnBatch(batch);
      }
    }
    Run(kSecond);
    return Encoded() - before;
  }
  std::uint64_t Encoded() const {
    std::uint64_t sum = 0;
    for (const auto& learner : learners_) {
      for (const LearnerLoop& loop : learner->loops) sum += loop.hub.encoded();
    }
    return sum;
  }

  Time now_ = kSecond;
  mvcc::WatchModel model_;
  std::vector<std::unique_ptr<LearnerLoops>> learners_;
  std::vector<std::unique_ptr<WatchingProxy>> proxies_;
};

// Each proxy first knows one learner only, and not the same as the next proxy.
TEST_F(WatchFanOut, OnceSettledALearnersLoopEncodesAnEventOnceForAllProxies) {
  for (int i = 0; i < kProxies; ++i) {
    proxies_[static_cast<std::size_t>(i)]->Connect(static_cast<std::size_t>(i % kLearners), now_);
    for (int range = 0; range < kRanges; ++range) {
      proxies_[static_cast<std::size_t>(i)]->Watch(RangeOf(range));
    }
  }
  Run(kSecond);
  EXPECT_EQ(EncodedForAWriteToEach(), kRanges * kLearners * kLoops) << "all encode all";

  for (int i = 0; i < kProxies; ++i) {
    for (int learner = 0; learner < kLearners; ++learner) {
      if (learner == i % kLearners) continue;
      proxies_[static_cast<std::size_t>(i)]->Connect(static_cast<std::size_t>(learner), now_);
    }
  }
  Run(5 * kSecond);  // subscriptions move to where they belong
  EXPECT_EQ(EncodedForAWriteToEach(), kRanges * kLoops);
  for (const auto& proxy : proxies_) EXPECT_EQ(proxy->events(), 2U * kRanges);
}

}  // namespace
}  // namespace coppice::proxy
