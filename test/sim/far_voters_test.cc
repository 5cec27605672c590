// Leases and failover in a whole cluster whose three voters are in three regions.
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "common/mvcc/leases.h"
#include "test/sim/quiet_cluster.h"

namespace coppice::sim {
namespace {

Shape VotersApart(Micros round_trip) {
  return {.voters = 3,
          .learner_parents = {},
          .regions = {{"v2", 1}, {"v3", 2}},
          .round_trip = round_trip};
}

void GrantLeases(QuietCluster& cluster, std::uint64_t first, std::uint64_t count, Micros ttl) {
  std::vector<std::string> requests(count);
  for (std::string& request : requests) {
    PutIntField(request, 1, static_cast<std::uint64_t>(ttl / kSecond));
    PutIntField(request, 2, first++);
  }
  CallOptions options;
  options.path = "/etcdserverpb.Lease/LeaseGrant";
  cluster.Ask(cluster.leader()->name(), options, requests);
}

bool HasLease(Machine& machine, std::int64_t id) {
  bool found = false;
  machine.tier_of_store()->core().store().Visit([&](const mvcc::ReadView& view) {
    mvcc::Lease lease;
    found = mvcc::FindLease(view, id, lease);
  });
  return found;
}

TEST(FarVoters, ALeaseBehindThousandsOfOthersExpiresOnTime) {
  constexpr Micros kTtl = 5 * kSecond;
  constexpr int kOthers = 3000;
  QuietCluster cluster(VotersApart(100 * kMillisecond));
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  GrantLeases(cluster, 1, kOthers, kTtl);
  const Time asked_at = cluster.now();
  GrantLeases(cluster, kOthers + 1, 1, kTtl);
  while (HasLease(*cluster.leader(), kOthers + 1) && cluster.now() < asked_at + 30 * kSecond) {
    cluster.Run(10 * kMillisecond);
  }
  RecordProperty("lived_ms", static_cast<int>((cluster.now() - asked_at) / kMillisecond));
  EXPECT_GE(cluster.now() - asked_at, kTtl);
  EXPECT_LT(cluster.now() - asked_at, kTtl + 1500 * kMillisecond);
}

TEST(FarVoters, AHungLeaderIsReplacedInOneTerm) {
  constexpr Micros kHang = 2 * kSecond;
  QuietCluster cluster(VotersApart(150 * kMillisecond));
  ASSERT_NO_FATAL_FAILURE(cluster.Start());
  for (int failover = 0; failover < 8; ++failover) {
    Machine& hung = *cluster.leader();
    const Term term = hung.voter()->driver().status().term;
    hung.Pause(kHang);
    cluster.Run(kHang + 12 * kSecond);  // until the failure detectors know the next leader
    ASSERT_NE(cluster.leader(), nullptr);
    EXPECT_NE(cluster.leader(), &hung);
    EXPECT_EQ(cluster.leader()->voter()->driver().status().term.value(), term.value() + 1);
  }
}

}  // namespace
}  // namespace coppice::sim
