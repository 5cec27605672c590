#include "proxy/pool/connection_plan.h"

#include <gtest/gtest.h>

#include <initializer_list>
#include <map>
#include <set>
#include <vector>

#include "common/base/rng.h"

namespace coppice::proxy {
namespace {

constexpr Micros kTick = 100 * kMillisecond;

std::set<NodeId> Ids(std::initializer_list<std::uint64_t> ids) {
  std::set<NodeId> out;
  for (const std::uint64_t id : ids) out.insert(NodeId(id));
  return out;
}

// Learners 1 to `count`, all of them reachable but those in `cut`: a wanted one is up by the next
// turn.
struct Cluster {
  explicit Cluster(std::uint64_t count, const ConnectionPlanOptions& options = {.added_at_once = 1})
      : plan(options) {
    Register(count);
    Turn();
    Turn();
  }
  void Register(std::uint64_t count) {
    std::vector<NodeId> ids;
    for (std::uint64_t id = 1; id <= count; ++id) ids.emplace_back(id);
    plan.SetLearners(ids);
  }
  // As the pool does: dials what is wanted, closes what is let go.
  void Turn() {
    now += kTick;
    plan.Update(now);
    for (const NodeId id : plan.wanted()) {
      if (!cut.contains(id) && up.insert(id).second) ++dials;
    }
    std::erase_if(up, [&](NodeId id) {
      if (!plan.LetsGo(id) && !cut.contains(id)) return false;
      plan.Lost(now, id);
      return true;
    });
    for (const NodeId id : up) {
      Backend learner;
      learner.heard = true;
      learner.state.id = id;
      learner.state.staleness = 0;
      learner.state.ready = !idle.contains(id);
      learner.state.overloaded = overloaded.contains(id);
      plan.Heard(now, learner);
    }
  }
  void Turns(Micros time) {
    for (Micros passed = 0; passed < time; passed += kTick) Turn();
  }
  NodeId Home(std::uint64_t range, bool served = false, NodeId except = {}) {
    const auto candidates = plan.WatchCandidates(except, served);
    const NodeId home = candidates[PlaceWatch(candidates, range, 0).value()].node;
    dialing = plan.WantForWatch(now, home);
    return home;
  }
  // A range whose home is that learner.
  std::uint64_t RangeOf(std::uint64_t learner) {
    Cluster other(100);
    for (std::uint64_t range = 1;; ++range) {
      if (other.Home(range) == NodeId(learner)) return range;
    }
  }

  Time now = 1000 * kSecond;
  ConnectionPlan plan;
  ConnectionPlan::Dialing dialing;  // of the last Home
  std::set<NodeId> cut;
  std::set<NodeId> idle;  // connected, and does not serve
  std::set<NodeId> overloaded;
  std::set<NodeId> up;
  int dials = 0;
};

TEST(ConnectionPlan, FewLearnersAreAllConnectedTo) {
  Cluster c(8);
  EXPECT_TRUE(c.plan.all());
  c.Turns(200 * kSecond);
  EXPECT_EQ(c.up.size(), 8U);
  EXPECT_EQ(c.dials, 8);
}

TEST(ConnectionPlan, OfManyTheFirstFewByIdAreForReads) {
  Cluster c(100);
  EXPECT_EQ(c.up, Ids({1, 2, 3}));
  c.Turns(200 * kSecond);
  EXPECT_EQ(c.up, Ids({1, 2, 3}));
  EXPECT_EQ(c.dials, 3);
}

TEST(ConnectionPlan, ReadsWithoutRoomGetOneMoreAtATime) {
  Cluster c(100);
  c.cut = Ids({4});
  c.plan.LackRoom(c.now);
  c.plan.LackRoom(c.now);
  EXPECT_EQ(c.plan.wanted(), Ids({1, 2, 3, 4})) << "4 is on its way";
  c.Turns(1200 * kMillisecond);
  c.plan.LackRoom(c.now);
  c.Turn();
  EXPECT_EQ(c.up, Ids({1, 2, 3, 5})) << "4 is not reached";
  EXPECT_TRUE(c.plan.wanted().contains(NodeId(4))) << "it is dialed on";
}

TEST(ConnectionPlan, WhatReadsDidNotUseForAMinuteIsLetGoButForTwo) {
  Cluster c(100);
  for (int i = 0; i < 7; ++i) {
    c.plan.LackRoom(c.now);
    c.Turn();
  }
  ASSERT_EQ(c.up.size(), 10U);
  for (Micros passed = 0; passed < 70 * kSecond; passed += kTick) {
    for (const std::uint64_t id : {1, 2, 3, 4, 5}) c.plan.Read(c.now, NodeId(id));
    c.Turn();
    if (passed < 58 * kSecond) {
      EXPECT_EQ(c.up.size(), 10U);
    }
  }
  EXPECT_EQ(c.up, Ids({1, 2, 3, 4, 5, 6, 7}));
  c.Turns(120 * kSecond);
  EXPECT_EQ(c.up, Ids({1, 2, 3}));
  EXPECT_EQ(c.dials, 10) << "nothing was dialed again";
}

TEST(ConnectionPlan, AWatchHasOneHomeForAllProxiesWhichIsDialed) {
  Cluster c(100);
  Cluster other(100);
  other.plan.LackRoom(other.now);  // is connected to others
  other.Turn();
  std::map<NodeId, int> ranges;
  for (std::uint64_t range = 1; range <= 1000; ++range) {
    const NodeId home = c.Home(range);
    EXPECT_EQ(home, other.Home(range));
    ++ranges[home];
  }
  EXPECT_GT(ranges.size(), 90U);
  c.Turn();
  for (const auto& [home, count] : ranges) EXPECT_TRUE(c.up.contains(home));
}

TEST(ConnectionPlan, AWatchWaitsAMomentOnlyForItsHome) {
  Cluster c(100);
  const std::uint64_t range = c.RangeOf(50);
  c.cut = Ids({50});
  c.Home(range);
  EXPECT_TRUE(c.dialing.added && c.dialing.wait);
  c.Turn();
  EXPECT_EQ(c.Home(range), NodeId(50));
  EXPECT_FALSE(c.dialing.added || c.dialing.wait);
}

TEST(ConnectionPlan, AHomeThatIsNotReachedIsPassedOverInTheSameOrderUntilItIs) {
  Cluster c(100);
  Cluster without(100);
  const std::uint64_t range = c.RangeOf(50);
  const NodeId next = without.Home(range, false, NodeId(50));
  c.cut = Ids({50});
  EXPECT_EQ(c.Home(range), NodeId(50));
  c.plan.TakeWatchesMoved();
  c.Turns(1200 * kMillisecond);
  EXPECT_TRUE(c.plan.TakeWatchesMoved());
  EXPECT_EQ(c.Home(range, /*served=*/true), next);
  c.Turns(100 * kSecond);
  c.cut.clear();
  c.Turns(2 * kTick);
  EXPECT_TRUE(c.plan.TakeWatchesMoved());
  EXPECT_EQ(c.Home(range, /*served=*/true), NodeId(50));
}

TEST(ConnectionPlan, WhoDoesNotServeIsPassedOverWhileOthersDo) {
  Cluster c(100);
  const std::uint64_t range = c.RangeOf(2);
  c.idle = Ids({2});
  c.Turns(2 * kTick);
  EXPECT_EQ(c.up, Ids({1, 2, 3, 4}));
  EXPECT_NE(c.Home(range), NodeId(2));
  // Without a leader nobody serves: other learners are no help.
  for (std::uint64_t id = 1; id <= 100; ++id) c.idle.insert(NodeId(id));
  c.Turns(2 * kTick);
  const std::size_t before = c.up.size();
  c.Turns(50 * kSecond);
  EXPECT_EQ(c.Home(range), NodeId(2));
  EXPECT_LE(c.up.size(), before);
}

TEST(ConnectionPlan, AnOverloadedHomeGetsNoNewWatchAndKeepsWhatItHas) {
  Cluster c(100);
  const std::uint64_t range = c.RangeOf(2);
  c.plan.TakeWatchesMoved();
  c.overloaded = Ids({2});
  c.Turn();
  EXPECT_NE(c.Home(range), NodeId(2));
  EXPECT_EQ(c.Home(range, /*served=*/true), NodeId(2));
  EXPECT_FALSE(c.plan.TakeWatchesMoved());
}

TEST(ConnectionPlan, AConnectionWithSubscriptionsIsKept) {
  Cluster c(100);
  c.Home(c.RangeOf(50));
  for (int i = 0; i < 10; ++i) {
    c.Turns(50 * kSecond);
    c.plan.Keep(c.now, NodeId(50));
  }
  EXPECT_EQ(c.up, Ids({1, 2, 3, 50}));
  c.Turns(70 * kSecond);
  EXPECT_EQ(c.up, Ids({1, 2, 3}));
}

TEST(ConnectionPlan, ALearnerMoreThanAllMovesWatchesAndClosesNothingAtOnce) {
  Cluster c(8);
  c.plan.TakeWatchesMoved();
  c.Register(9);
  c.Turn();
  EXPECT_TRUE(c.plan.TakeWatchesMoved());
  EXPECT_EQ(c.up.size(), 8U);
  c.Turns(70 * kSecond);
  EXPECT_EQ(c.up, Ids({1, 2, 3}));
}

// Whatever happens, a learner that was let go is dialed again for a need only.
TEST(ConnectionPlan, NothingIsDialedAndLetGoInTurn) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    Rng rng(seed);
    Cluster c(60);
    int needs = 3;
    for (int i = 0; i < 3000; ++i) {
      if (rng.Chance(0.01)) {
        c.plan.LackRoom(c.now);
        ++needs;
      }
      if (rng.Chance(0.01)) {
        c.Home(rng.Next());
        ++needs;
      }
      if (rng.Chance(0.02)) c.plan.Read(c.now, NodeId(1 + rng.Below(10)));
      c.Turn();
    }
    EXPECT_LE(c.dials, needs) << seed;
  }
}

}  // namespace
}  // namespace coppice::proxy
