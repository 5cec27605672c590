#include "common/links/replacement.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/replica/testing/lineages.h"

namespace coppice::links {
namespace {

class ReplacementTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kOwn = 1;

  Sighting Voter(std::uint64_t cluster_id, std::uint64_t replaced = 0) {
    return {.upstream = true,
            .cluster_id = cluster_id,
            .replaced_cluster = replaced,
            .node = NodeId(++last_node_),
            .voter = true,
            .ready = true};
  }
  // A voter with our cluster ID. Our own first term has the ID 1.
  Sighting WithTermId(std::uint64_t id) {
    Sighting voter = Voter(kOwn);
    voter.lineage = replica::Elected({}, id);
    return voter;
  }
  // Returns the cluster to follow, or 0.
  std::uint64_t Find(const std::vector<Sighting>& sightings) {
    const auto [found, old_voter] = judge_.Step(now_, own_, sightings);
    presumed_ = found && found->presumed;
    return found && old_voter == nullptr ? found->cluster_id : 0;
  }

  const Sighting dead_{.upstream = true};
  const Sighting dead_in_registry_{};
  Time now_ = 1000 * kSecond;
  ReplacementJudge::Own own_{kOwn, replica::Written(replica::Elected({}, 1), 9), now_, true};
  ReplacementJudge judge_;
  bool presumed_ = false;
  std::uint64_t last_node_ = 0;
};

TEST_F(ReplacementTest, MostAddressesHaveToAgree) {
  EXPECT_EQ(Find({}), 0U);
  EXPECT_EQ(Find({Voter(7)}), 7U);
  EXPECT_EQ(Find({Voter(7), dead_}), 0U) << "somebody else has that address now";
  EXPECT_EQ(Find({Voter(7), Voter(7), dead_}), 7U);
  EXPECT_EQ(Find({Voter(7), Voter(7), Voter(8)}), 0U);
  EXPECT_EQ(Find({Voter(7), Voter(7), Voter(kOwn)}), 0U);
}

TEST_F(ReplacementTest, OneThatWasMadeFromOurClusterIsEnough) {
  EXPECT_EQ(Find({Voter(7, kOwn), dead_, dead_}), 7U);
  EXPECT_EQ(Find({Voter(7, kOwn), Voter(7), dead_, dead_, dead_}), 7U) << "it has a new member";
  EXPECT_EQ(Find({Voter(7, 2), dead_, dead_}), 0U) << "made from another one";
  EXPECT_EQ(Find({Voter(7, kOwn), Voter(8, kOwn)}), 0U) << "two survivors that were both forced";
}

TEST_F(ReplacementTest, ARecreatedClusterNeedsAMajorityAndALeader) {
  EXPECT_EQ(Find({WithTermId(2), WithTermId(2), dead_}), kOwn);
  EXPECT_FALSE(presumed_);
  EXPECT_EQ(Find({WithTermId(2), WithTermId(2), Voter(kOwn)}), kOwn) << "one is still empty";
  EXPECT_EQ(Find({WithTermId(2), WithTermId(3), dead_}), 0U);
  Sighting leaderless = WithTermId(2);
  leaderless.ready = false;
  EXPECT_EQ(Find({leaderless}), 0U);
}

TEST_F(ReplacementTest, OneStrayVoterChangesNothing) {
  now_ += 10 * ReplacementJudge::kSilence;
  const Sighting stray = WithTermId(2);
  EXPECT_EQ(Find({stray, dead_, dead_}), 0U);
  EXPECT_EQ(Find({stray, stray, WithTermId(1)}), 0U) << "one node at two addresses";
  own_.log_differs = true;
  EXPECT_EQ(Find({stray, WithTermId(1), WithTermId(1)}), 0U);
}

TEST_F(ReplacementTest, AStrayVoterChangesNothingAsTheOnlyUpstream) {
  now_ += 10 * ReplacementJudge::kSilence;
  Sighting stray = WithTermId(2);
  stray.registered = stray.node;
  for (const bool learner : {false, true}) {
    own_.has_data = learner;
    EXPECT_EQ(Find({stray, {.registered = NodeId(8)}, {.registered = NodeId(9)}}), 0U);
    EXPECT_EQ(Find({stray}), kOwn) << "it was the only voter";
  }
}

TEST_F(ReplacementTest, DeadUpstreamsOnlyDelayTheSwitchToRecreatedVoters) {
  Sighting voter = WithTermId(2);
  voter.address = {"v1", 1};
  voter.registered = voter.node;
  voter.upstream = false;
  const std::vector<Sighting> sightings = {dead_, voter};
  EXPECT_EQ(Find(sightings), 0U);
  now_ += ReplacementJudge::kSilence;
  for (const bool learner : {false, true}) {
    own_.has_data = learner;
    ASSERT_EQ(Find(sightings), kOwn);
    EXPECT_EQ(judge_.Step(now_, own_, sightings).replacement->addresses,
              std::vector{voter.address});
  }
}

TEST_F(ReplacementTest, VotersThatAreBehindOrHaveNoIdentityAreOurs) {
  now_ += 10 * ReplacementJudge::kSilence;
  EXPECT_EQ(Find({WithTermId(1)}), 0U);
  EXPECT_EQ(Find({Voter(kOwn)}), 0U);
}

TEST_F(ReplacementTest, AShorterLogIsForeignOnlyIfAQuorumConfirmedItLater) {
  Sighting voter = WithTermId(1);
  voter.applied = Index(5);
  voter.fresh_as_of = now_ - 1;
  EXPECT_EQ(Find({voter}), 0U);
  now_ += kSecond;
  voter.fresh_as_of = now_;
  EXPECT_EQ(Find({voter}), kOwn);
}

TEST_F(ReplacementTest, TheUpstreamsAloneDecideAfterAMinuteWithoutAnOldVoter) {
  const std::vector<Sighting> moved = {Voter(7), dead_in_registry_, dead_in_registry_};
  Sighting old_voter = WithTermId(1);
  old_voter.upstream = false;
  now_ += ReplacementJudge::kSilence;
  EXPECT_EQ(Find({Voter(7), old_voter, dead_in_registry_}), 0U);
  now_ += ReplacementJudge::kSilence - 1;
  EXPECT_EQ(Find(moved), 0U);
  ++now_;
  EXPECT_EQ(Find(moved), 7U);
  EXPECT_TRUE(presumed_);
  std::vector<Sighting> leaderless = moved;
  leaderless[0].ready = false;
  EXPECT_EQ(Find(leaderless), 0U);
}

}  // namespace
}  // namespace coppice::links
