// What a proxy's client sees in a whole cluster with a learner that stutters, hangs or is far away.
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

constexpr Micros kRegionsApart = 60 * kMillisecond;
constexpr Micros kLocal = 5 * kMillisecond;  // a few hops within a region

// Three voters, the proxy p1, and learners that follow the voters.
Shape WithLearners(std::size_t learners) {
  return {.voters = 3,
          .learner_parents = std::vector<int>(learners, -1),
          .proxies = 1,
          .round_trip = kRegionsApart};
}

// The first field of a range, put or watch creation.
std::string KeyField() {
  std::string request;
  PutBytesField(request, 1, "key");
  return request;
}

struct Latencies {
  Micros longest = 0;
  Micros all = 0;
  Micros over_50_ms = 0;  // the sum of those reads
};

// One client reads through p1, with a millisecond between an answer and its next read.
Latencies ReadFor(QuietCluster& cluster, Micros time, CallOptions options = {}) {
  options.path = "/etcdserverpb.KV/Range";
  if (options.consistency.empty()) options.consistency = "linearizable";  // asks for the trailers
  Latencies latencies;
  for (const Time end = cluster.now() + time; cluster.now() < end; cluster.Run(kMillisecond)) {
    const Micros took = cluster.Ask("p1", options, {KeyField()});
    latencies.longest = std::max(latencies.longest, took);
    latencies.all += took;
    if (took > 50 * kMillisecond) latencies.over_50_ms += took;
  }
  return latencies;
}

// Starts the cluster and reads until the proxy knows the usual latency.
void WarmUp(QuietCluster& cluster, const CallOptions& options = {}) {
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  ReadFor(cluster, kSecond, options);
  ASSERT_NE(cluster.served_by(), nullptr);
}

// A watch of the key through p1, which notes when its last response came.
class KeyWatch final : private CallEvents {
 public:
  explicit KeyWatch(QuietCluster& cluster) : cluster_(cluster) {
    CallOptions options;
    options.path = "/etcdserverpb.Watch/Watch";
    call_ = cluster.Open("p1", options, *this);
    std::string request;
    PutBytesField(request, 1, KeyField());
    call_->Send(request);
    cluster.Run(kSecond);
  }

  // From sending a put until its event has come.
  Micros EventDelay() {
    const Time began = cluster_.now();
    answered_at_ = kNever;
    CallOptions options;
    options.path = "/etcdserverpb.KV/Put";
    cluster_.Ask("p1", options, {KeyField()});
    cluster_.Run(kSecond);
    return answered_at_ - began;
  }

 private:
  void OnMessage(std::string_view /*message*/) override { answered_at_ = cluster_.now(); }
  void OnEnd(const CallEnd& end) override { ADD_FAILURE() << end.status.ToString(); }

  QuietCluster& cluster_;
  std::unique_ptr<Call> call_;
  Time answered_at_ = kNever;
};

TEST(SlowLearners, ReadsLeaveAStutteringLearnerAndReturnWhenItRecovers) {
  constexpr Micros kStutters = 5 * kSecond;
  QuietCluster cluster(WithLearners(3));
  ASSERT_NO_FATAL_FAILURE(WarmUp(cluster));
  Machine& learner = *cluster.served_by();
  ASSERT_EQ(learner.role(), NodeRole::kLearner);
  learner.process()->Stutter(250 * kMillisecond, 200 * kMillisecond, cluster.now() + kStutters);
  const Latencies latencies = ReadFor(cluster, kStutters);
  EXPECT_LT(latencies.over_50_ms, latencies.all / 10);
  EXPECT_NE(cluster.served_by(), &learner);
  ReadFor(cluster, 5 * kSecond);
  EXPECT_EQ(cluster.served_by(), &learner);
}

TEST(SlowLearners, NoReadWaitsLongForAHungLearner) {
  QuietCluster cluster(WithLearners(3));
  ASSERT_NO_FATAL_FAILURE(WarmUp(cluster));
  ASSERT_EQ(cluster.served_by()->role(), NodeRole::kLearner);
  cluster.served_by()->Pause(60 * kSecond);
  EXPECT_LT(ReadFor(cluster, 3 * kSecond).longest, 100 * kMillisecond);
}

// The parameter says whether the nodes have zones.
class FarLearners : public testing::TestWithParam<bool> {};

TEST_P(FarLearners, ReadsAndEventsAtHomeDoNotUseTheOnlyLearnerIfItIsFar) {
  Shape shape = WithLearners(1);
  shape.regions = {{"l1", 1}};
  shape.zones = GetParam();
  QuietCluster cluster(shape);
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  EXPECT_LT(ReadFor(cluster, kSecond).longest, kLocal);
  EXPECT_LT(KeyWatch(cluster).EventDelay(), kLocal);
}

TEST_P(FarLearners, AFarProxyFindsItsNeighbourAmongManyLearners) {
  Shape shape = WithLearners(17);
  shape.regions = {{"l17", 1}, {"p1", 1}, {"client", 1}};
  shape.zones = GetParam();
  QuietCluster cluster(shape);
  CallOptions bounded;
  bounded.consistency = "bounded";
  bounded.max_staleness = "1s";
  ASSERT_NO_FATAL_FAILURE(WarmUp(cluster, bounded));
  EXPECT_LT(ReadFor(cluster, kSecond, bounded).longest, kLocal);
  EXPECT_EQ(cluster.served_by(), &cluster.machine("l17"));
}

INSTANTIATE_TEST_SUITE_P(Zones, FarLearners, testing::Bool());

}  // namespace
}  // namespace coppice::sim
