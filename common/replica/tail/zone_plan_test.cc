#include "common/replica/tail/zone_plan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace coppice::replica {
namespace {

struct ZoneNodes {
  void Add(std::uint64_t id, NodeRole role, const std::string& zone, std::int64_t boot) {
    Registration& r = nodes[NodeId(id)].registration;
    r.id = NodeId(id);
    r.role = role;
    r.peer_urls = {std::to_string(id)};
    r.zone = zone;
    r.boot = boot;
  }
  ZonePlan PlanOf(std::uint64_t id) const {
    return PlanZone(nodes, nodes.at(NodeId(id)).registration);
  }
  // The IDs that this learner prefers, best first.
  std::vector<std::uint64_t> Preferred(std::uint64_t id) const {
    std::multimap<int, std::uint64_t> by_tier;
    for (const auto& each : PlanOf(id).upstreams) by_tier.emplace(each.tier, each.id.value());
    std::vector<std::uint64_t> ids;
    for (const auto& [tier, upstream] : by_tier) ids.push_back(upstream);
    return ids;
  }
  Registry::Nodes nodes;
};
using Ids = std::vector<std::uint64_t>;

TEST(ZonePlan, IsEmptyWithoutAZone) {
  ZoneNodes z;
  z.Add(1, NodeRole::kVoter, "", 1);
  z.Add(2, NodeRole::kLearner, "", 2);
  z.Add(3, NodeRole::kLearner, "", 3);
  EXPECT_EQ(z.Preferred(3), Ids());
}

TEST(ZonePlan, OrdersTheLearnersOfOneZoneByStartTimeThenId) {
  ZoneNodes z;
  z.Add(1, NodeRole::kVoter, "home", 1);
  z.Add(2, NodeRole::kLearner, "home", 1);
  z.Add(3, NodeRole::kProxy, "far", 1);
  z.Add(9, NodeRole::kLearner, "far", 10);
  z.Add(7, NodeRole::kLearner, "far", 20);
  z.Add(8, NodeRole::kLearner, "far", 20);
  z.Add(6, NodeRole::kLearner, "far", 30);
  z.Add(5, NodeRole::kLearner, "far", 40);
  EXPECT_EQ(z.Preferred(9), Ids());
  EXPECT_TRUE(z.PlanOf(9).oldest);
  EXPECT_EQ(z.Preferred(7), Ids({9}));
  EXPECT_FALSE(z.PlanOf(7).oldest);
  EXPECT_EQ(z.Preferred(8), Ids({9, 7}));
  EXPECT_EQ(z.Preferred(5), Ids({9, 7, 8}));
  EXPECT_EQ(z.Preferred(2), Ids({1}));
}

TEST(ZonePlan, KeepsAThousandLearnersWithinTheFanOutAndDepthLimits) {
  for (const bool has_voter : {false, true}) {
    ZoneNodes z;
    z.Add(1, NodeRole::kVoter, has_voter ? "z" : "other", 1);
    for (std::uint64_t id = 2; id < 1102; ++id) z.Add(id, NodeRole::kLearner, "z", 5);
    std::map<std::uint64_t, std::size_t> subscribers;
    std::map<std::uint64_t, std::size_t> depth{{1, 0}};
    for (std::uint64_t id = 2; id < 1102; ++id) {
      const Ids preferred = z.Preferred(id);
      const std::uint64_t upstream = preferred.empty() ? 1 : preferred.front();
      ASSERT_LT(upstream, id);
      ASSERT_LE(++subscribers[upstream], kZoneFanOut);
      ASSERT_LE(depth[id] = depth.at(upstream) + 1, 4U);
    }
    EXPECT_EQ(subscribers[1], has_voter ? kZoneFanOut : 1);
  }
}

TEST(ZonePreference, OnlyTheOldestLearnerPrefersTheLeaderAndOnlyAfterFollowers) {
  const NodeId leader(1);
  const NodeId follower(2);
  ZonePreference preference;
  preference.SetPlan(0, {{{leader, 0}, {follower, 0}}, /*oldest=*/false});
  EXPECT_EQ(preference.Tier(leader, leader), ZonePreference::kNone);
  preference.SetPlan(0, {{{leader, 0}, {follower, 0}}, /*oldest=*/true});
  EXPECT_LT(preference.Tier(leader, leader), ZonePreference::kNone);
  EXPECT_GT(preference.Tier(leader, leader), preference.Tier(follower, leader));
  EXPECT_EQ(preference.BetterAt(follower, leader), kNever);
}

TEST(ZonePreference, SilentUpstreamsStaySuspendedUntilAllHaveBeenTried) {
  ZonePlan plan;
  for (std::uint64_t id = 2; id < 11; ++id) plan.upstreams.push_back({NodeId(id), 0});
  ZonePreference preference;
  preference.SetPlan(0, plan);
  Time now = 1000 * kSecond;
  for (const auto& upstream : plan.upstreams) {
    preference.Rejected(now += 2 * kSecond, upstream.id, /*unreachable=*/true);
  }
  EXPECT_GT(preference.BetterAt(NodeId(99), NodeId(1)), now);
}

TEST(ZonePreference, SuspensionsDoubleUpToALimitAndSteadyServiceResetsThem) {
  const NodeId relay(5);
  ZonePreference preference;
  Time now = 1000 * kSecond;
  for (const int seconds : {5, 10, 20, 40, 80, 80}) {
    preference.SetPlan(0, {{{relay, 1}}});
    preference.Failed(now, relay, kSecond);
    preference.Rejected(now, relay, /*unreachable=*/false);
    EXPECT_EQ(preference.TierAt(now, relay, NodeId(1)), ZonePreference::kNone);
    now += seconds * kSecond;
    EXPECT_EQ(preference.BetterAt(NodeId(2), NodeId(1)), now);
    EXPECT_EQ(preference.TierAt(now, relay, NodeId(1)), 1);
  }
  preference.Failed(now, relay, 60 * kSecond);
  EXPECT_EQ(preference.BetterAt(NodeId(2), NodeId(1)), now + 5 * kSecond);
}

}  // namespace
}  // namespace coppice::replica
