#include "proxy/routing/watch_chooser.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "proxy/testing/routing_fixture.h"

namespace coppice::proxy {
namespace {

TEST_F(RoutingTest, AWatchLeavesOneThatIsNotFreshOnlyForAFresherOne) {
  const BackendId stale = Learner(8);
  const BackendId staler = Learner(9);
  const BackendId voter = Voter(1);
  SayStaleness(stale, 4 * kSecond);
  SayStaleness(staler, 4400 * kMillisecond);
  SayStaleness(voter, 10 * kSecond);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(stale)), std::nullopt);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(staler)), std::nullopt)
      << "by less than reports jitter";
  EXPECT_EQ(ChooseForWatch(table, FresherThan(voter)), stale) << "who is cut off, but less";
  SayStaleness(voter, 0);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(stale)), voter);
  SayStaleness(staler, 100 * kMillisecond);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(stale)), staler) << "a learner before a voter";
  SayStaleness(stale, -1);
  SayStaleness(staler, -1);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(stale)), voter);
}

TEST_F(RoutingTest, AWatchLeavesOneThatDrainsForAnyThatIsFresh) {
  const BackendId drains = Learner(8);
  const BackendId other = Learner(9);
  NodeState state = State(drains);
  state.draining = true;
  state.staleness = 0;
  Say(drains, state);
  SayStaleness(other, 2 * kSecond);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(drains)), other);
  SayStaleness(other, 4 * kSecond);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(drains)), std::nullopt);
}

TEST_F(RoutingTest, AWatchLeavesOneThatFellSilentForOneThatSpeaks) {
  const BackendId hung = Learner(8);
  NextTurn(1100 * kMillisecond);
  const BackendId other = Learner(9);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(hung)), other);
  EXPECT_EQ(ChooseForWatch(table, FresherThan(other)), std::nullopt);
}

TEST_F(RoutingTest, AWatchGoesToAVoterThatIsCutOffOnlyIfThereIsNobodyElse) {
  const BackendId cut_off = Voter(1);
  const BackendId voter = Voter(2);
  SayStaleness(cut_off, 4 * kSecond);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(ChooseForWatch(table, {.hash = 1}), voter);
  table.Down(voter);
  EXPECT_EQ(ChooseForWatch(table, {.hash = 1}), cut_off);
}

TEST_F(RoutingTest, AllProxiesChooseTheSameLearnerForARange) {
  BackendTable other;
  other.Update(now);
  std::map<BackendId, int> shares;
  std::vector<BackendId> theirs;
  for (const std::uint64_t id : {7, 8, 9, 10}) Learner(id);
  for (const BackendId id : {3, 2, 1, 0}) {  // connected in another order
    theirs.push_back(other.Add());
    other.Heard(theirs.back(), State(id), now);
  }
  for (std::uint64_t range = 0; range < 1000; ++range) {
    const BackendId chosen = *ChooseForWatch(table, {.hash = range});
    ++shares[chosen];
    ASSERT_EQ(other[*ChooseForWatch(other, {.hash = range})].state.id, State(chosen).id);
  }
  for (const auto& [id, share] : shares) EXPECT_NEAR(share, 250, 50);
}

// Nodes' ids are random, keys are not: the hash alone has to make the shares even.
TEST_F(RoutingTest, TenThousandWatchedRangesAreSharedEvenly) {
  constexpr int kLearners = 5;
  constexpr int kRanges = 10'000;
  Rng rng(1, 0);
  for (int i = 0; i < kLearners; ++i) Learner(rng.Next());
  const auto shares = [this](const auto& range_of) {
    std::map<BackendId, int> counts;
    for (int i = 0; i < kRanges; ++i) {
      ++counts[*ChooseForWatch(table, {.hash = HashOfWatched(range_of(i))})];
    }
    return counts;
  };
  const auto key = [](int i) {
    return mvcc::KeyRange::FromWire("/config/service-" + std::to_string(i), "");
  };
  const auto prefix = [](int i) {
    const std::string begin = "/registry/pods/namespace-" + std::to_string(i);
    return mvcc::KeyRange::FromWire(begin + "/", begin + "0");
  };
  for (const auto& counts : {shares(key), shares(prefix)}) {
    for (int id = 0; id < kLearners; ++id) {
      const int share = counts.at(static_cast<BackendId>(id));
      EXPECT_NEAR(share, 1.0 * kRanges / kLearners, 0.1 * kRanges / kLearners) << "learner " << id;
    }
  }
}

TEST_F(RoutingTest, ALearnerThatComesTakesOnlyItsShareOfTheRanges) {
  for (const std::uint64_t id : {7, 8, 9, 10}) Learner(id);
  std::vector<BackendId> before;
  for (std::uint64_t range = 0; range < 1000; ++range) {
    before.push_back(*ChooseForWatch(table, {.hash = range}));
  }
  const BackendId fifth = Learner(11);
  int moved = 0;
  for (std::uint64_t range = 0; range < 1000; ++range) {
    const BackendId chosen = *ChooseForWatch(table, {.hash = range});
    if (chosen == before[range]) continue;
    EXPECT_EQ(chosen, fifth);
    ++moved;
  }
  EXPECT_NEAR(moved, 200, 50);
}

TEST_F(RoutingTest, AnOverloadedLearnerGetsNoNewWatches) {
  const BackendId a = Learner(8);
  const BackendId b = Learner(9);
  const BackendId chosen = *ChooseForWatch(table, {.hash = 1});
  NodeState state = State(chosen);
  state.overloaded = true;
  Say(chosen, state);
  EXPECT_EQ(ChooseForWatch(table, {.hash = 1}), chosen == a ? b : a);
}

std::vector<WatchCandidate> CandidatesUpTo(std::uint64_t count) {
  std::vector<WatchCandidate> candidates;
  for (std::uint64_t id = 1; id <= count; ++id) candidates.push_back({NodeId(Mix64(id))});
  return candidates;
}

TEST(PlaceWatch, ProxiesShareFewLearnersEvenlyAndDoNotCollideAtMany) {
  for (std::uint64_t hash = 0; hash < 100; ++hash) {
    std::vector<int> few(5);
    for (std::size_t place = 0; place < 15; ++place)
      ++few[*PlaceWatch(CandidatesUpTo(5), hash, place)];
    EXPECT_EQ(few, std::vector<int>(5, 3));
    std::vector<int> many(10);
    for (std::size_t place = 0; place < 8; ++place) {
      EXPECT_EQ(++many[*PlaceWatch(CandidatesUpTo(10), hash, place)], 1);
    }
  }
}

TEST(PlaceWatch, OneMoreOfManyLearnersMovesFewWatches) {
  const auto before = CandidatesUpTo(200);
  const auto after = CandidatesUpTo(201);
  int moved = 0;
  for (std::size_t place = 0; place < 1000; ++place) {
    moved +=
        PlaceWatch(before, Mix64(place), place) != PlaceWatch(after, Mix64(place), place) ? 1 : 0;
  }
  EXPECT_LT(moved, 50);
}

}  // namespace
}  // namespace coppice::proxy
