// Progress on slow disks and narrow links: no request fails, no renewed lease expires, and there is
// an election only where it helps.
#include <gtest/gtest.h>

#include <list>
#include <memory>
#include <string>
#include <utility>

#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kLeaseTtlSeconds = 5;
constexpr std::int64_t kMegabit = 125'000;  // bytes

// Repeater sends one request again and again, with a pause after each answer.
class Repeater final : public CallEvents {
 public:
  Repeater(QuietCluster& cluster, std::string node, const std::string& method, std::string request,
           Micros pause)
      : cluster_(cluster), node_(std::move(node)), request_(std::move(request)), pause_(pause) {
    options_.path = "/etcdserverpb." + method;
    options_.has_leader = true;
  }

  void Poll() {
    if (cluster_.now() < send_at_) return;
    send_at_ = kNever;
    call_ = cluster_.Open(node_, options_, *this);
    call_->Send(request_);
    call_->HalfClose();
  }
  void OnMessage(std::string_view message) override {
    if (!options_.path.ends_with("KeepAlive")) return;
    // etcd's client gives a lease up when the TTL of the last answer has passed.
    EXPECT_LT(cluster_.now(), lease_until_) << "a renewal came too late";
    const auto ttl = static_cast<Micros>(VarintFieldOf(message, 3)) * kSecond;
    EXPECT_GT(ttl, 0) << "the lease has expired";
    lease_until_ = cluster_.now() + ttl;
    pause_ = ttl > 0 ? ttl / 3 : pause_;
  }
  void OnEnd(const CallEnd& end) override {
    if (end.status.ok()) {
      ++succeeded;
    } else {
      errors += options_.path + " at " + node_ + ": " + end.status.ToString() + "\n";
    }
    send_at_ = cluster_.now() + pause_;
  }

  int succeeded = 0;
  std::string errors;

 private:
  QuietCluster& cluster_;
  const std::string node_;
  const std::string request_;
  Micros pause_;
  CallOptions options_;
  Time send_at_ = 0;
  Time lease_until_ = kNever;
  std::unique_ptr<Call> call_;
};

// The parameter is the number of voters.
class Degraded : public testing::TestWithParam<int> {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(cluster_.Start());
    first_term_ = cluster_.leader()->voter()->driver().status().term;
  }

  void HoldLease() {
    std::string grant;
    PutIntField(grant, 1, kLeaseTtlSeconds);
    PutIntField(grant, 2, 1);
    CallOptions options;
    options.path = "/etcdserverpb.Lease/LeaseGrant";
    cluster_.Ask("p1", options, {grant});
    std::string renewal;
    PutIntField(renewal, 1, 1);
    clients_.emplace_back(cluster_, "p1", "Lease/LeaseKeepAlive", renewal, kSecond);
  }
  void AddClients(int writers, std::size_t value_bytes) {
    std::string put;
    PutBytesField(put, 1, "written");
    PutBytesField(put, 2, std::string(value_bytes, 'x'));
    for (int i = 1; i <= writers; ++i) {
      clients_.emplace_back(cluster_, "p1", "KV/Put", put, 130 * kMillisecond * i);
    }
    std::string range;
    PutBytesField(range, 1, "read");
    for (const char* node : {"p1", "l1"}) {
      clients_.emplace_back(cluster_, node, "KV/Range", range, 200 * kMillisecond);
    }
  }
  void SlowAllDisks(Micros sync) {
    for (int i = 1; i <= GetParam(); ++i) {
      cluster_.machine("v" + std::to_string(i)).disk().SetSyncTime(sync * 9 / 10, sync);
    }
  }
  // All but the client's, which is the last host.
  void NarrowAllLinks(std::int64_t bytes_per_second) {
    Network& network = cluster_.network();
    for (HostId from = 0; from + 1 < network.hosts(); ++from) {
      for (HostId to = 0; to + 1 < network.hosts(); ++to) {
        network.way(from, to).connection_bytes_per_second = bytes_per_second;
      }
    }
  }
  void ExpectProgress(std::uint64_t elections) {
    for (const Time end = cluster_.now() + 30 * kSecond; cluster_.now() < end;) {
      for (Repeater& client : clients_) client.Poll();
      cluster_.Run(10 * kMillisecond);
    }
    for (Repeater& client : clients_) {
      EXPECT_EQ(std::exchange(client.errors, ""), "");
      EXPECT_GE(std::exchange(client.succeeded, 0), 4);
    }
    ASSERT_NE(cluster_.leader(), nullptr);
    const Term term = cluster_.leader()->voter()->driver().status().term;
    EXPECT_EQ(term.value() - first_term_.value(), elections);
  }

  QuietCluster cluster_{{.voters = GetParam(), .learner_parents = {-1}, .proxies = 1}};
  std::list<Repeater> clients_;
  Term first_term_;
};

TEST_P(Degraded, SlowDisksEverywhereOnlySlowWritesDown) {
  HoldLease();
  AddClients(8, 100);
  for (const Micros sync_ms : {1200, 1, 2500, 1}) {
    SCOPED_TRACE(sync_ms);
    SlowAllDisks(sync_ms * kMillisecond);
    ExpectProgress(0);
  }
}

TEST_P(Degraded, ALeaderWithTheOnlySlowDiskHandsOverOnce) {
  HoldLease();
  AddClients(8, 100);
  cluster_.leader()->disk().SetSyncTime(2500 * kMillisecond, 2500 * kMillisecond);
  ExpectProgress(GetParam() == 1 ? 0 : 1);
}

TEST_P(Degraded, LargeValuesOnNarrowLinksDeposeNobody) {
  HoldLease();
  AddClients(1, 1U << 20);
  for (const std::int64_t megabits : {20, 5}) {
    SCOPED_TRACE(megabits);
    NarrowAllLinks(megabits * kMegabit);
    ExpectProgress(0);
  }
}

TEST_P(Degraded, APauseOfAllVotersCausesNoElection) {
  HoldLease();
  AddClients(2, 100);
  for (int i = 1; i <= GetParam(); ++i)
    cluster_.machine("v" + std::to_string(i)).Pause(3 * kSecond);
  ExpectProgress(0);
}

class DegradedFailover : public Degraded {};

TEST_P(DegradedFailover, VotersWithSlowDisksElectALeader) {
  SlowAllDisks(2500 * kMillisecond);
  Rng rng(1);
  cluster_.leader()->Kill(/*power_loss=*/false, rng);
  cluster_.Run(15 * kSecond);
  AddClients(2, 100);
  ExpectProgress(1);
}

INSTANTIATE_TEST_SUITE_P(Voters, Degraded, testing::Values(1, 3, 5));
INSTANTIATE_TEST_SUITE_P(Voters, DegradedFailover, testing::Values(3, 5));

}  // namespace
}  // namespace coppice::sim
