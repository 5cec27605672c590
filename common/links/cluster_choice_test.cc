#include "common/links/cluster_choice.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/replica/testing/lineages.h"

namespace coppice::links {
namespace {

using Action = Choice::Action;
using testing::HasSubstr;

// One letter describes the voter at an address. A capital has a leader.
//   A  the original cluster         B  recreated, with A's cluster ID
//   F  forced from A                G  also forced from A
//   R  restored from a backup       S  any other cluster, such as a stray voter
//   e  an empty founder             -  silence
// H is forced from F, and is not part of the enumerations.
constexpr std::string_view kStates = "AaBbFfGRrSse-";

char ClusterOf(char state) {
  return state == 'e' || state == '-' ? '-' : static_cast<char>(state & ~0x20);
}

Affiliation AffiliationOf(char cluster) {
  const auto id = static_cast<unsigned char>(cluster);
  const auto grown = [](const replica::Lineage& from, std::uint64_t term_id) {
    return replica::Written(replica::Elected(from, term_id), 9);
  };
  if (cluster == 'F' || cluster == 'G' || cluster == 'H') {
    const Affiliation from = AffiliationOf(cluster == 'H' ? 'F' : 'A');
    Affiliation forced{id, grown(from.lineage, id), from.cluster_id};
    forced.lineage.predecessors = from.lineage.predecessors;
    forced.lineage.predecessors.push_back(from.cluster_id);
    return forced;
  }
  return {cluster == 'B' ? std::uint64_t{'A'} : id, grown({}, id)};
}

// All addresses are in --upstream. The registry has voters at the first `registered` ones.
std::vector<Sighting> Seen(std::string_view states, std::size_t registered = 3) {
  std::vector<Sighting> sightings;
  for (const char state : states) {
    const std::size_t number = sightings.size() + 1;
    Sighting& node = sightings.emplace_back();
    node = {{"v" + std::to_string(number), 1}, NodeId(number <= registered ? number : 0), true};
    if (state == '-') continue;
    const Affiliation cluster = state == 'e' ? Affiliation{'e'} : AffiliationOf(ClusterOf(state));
    node.cluster_id = cluster.cluster_id;
    node.lineage = cluster.lineage;
    node.applied = cluster.lineage.last.index;
    node.forced_from = cluster.forced_from;
    node.restored = ClusterOf(state) == 'R';
    node.node = NodeId(number);
    node.voter = true;
    node.has_leader = state == ClusterOf(state);
  }
  return sightings;
}

// As voters of 0.15 that were added after the recovery.
std::vector<Sighting> Untold(std::vector<Sighting> sightings) {
  for (Sighting& node : sightings) {
    node.forced_from = 0;
    node.lineage.predecessors.clear();
  }
  return sightings;
}

// The voters of `states` as they are found at the addresses of one name in --upstream.
std::vector<Sighting> Named(std::string_view states, const std::string& ip_prefix = "10.0.0.") {
  std::vector<Sighting> sightings = Seen(states, 0);
  for (Sighting& node : sightings) {
    node.ip = ip_prefix + node.address.first.substr(1);
    node.address.first = "voters";
  }
  return sightings;
}

std::vector<Sighting> operator+(std::vector<Sighting> a, const std::vector<Sighting>& b) {
  a.insert(a.end(), b.begin(), b.end());
  return a;
}

Standing Outage(const Affiliation& own, int seconds) {
  return {own, /*has_history=*/true, seconds * kSecond >= kUnservedAfter,
          seconds * kSecond >= kDesertedAfter};
}

// Returns the cluster that the node joins or switches to, or '-'.
char Target(const Standing& own, const std::vector<Sighting>& sightings) {
  const Choice choice = ChooseCluster(own, sightings);
  if (choice.action != (own.has_history ? Action::kSwitch : Action::kFollow)) return '-';
  const replica::TermStarts& terms = *choice.next.lineage.terms;
  return static_cast<char>(terms.empty() ? choice.next.cluster_id : terms.back().id);
}

std::vector<std::string> AllStatesOfThree() {
  std::vector<std::string> all;
  for (const char a : kStates) {
    for (const char b : kStates) {
      for (const char c : kStates) all.push_back({a, b, c});
    }
  }
  return all;
}

std::ptrdiff_t NodesOf(char cluster, const std::string& states) {
  return std::ranges::count(states, cluster, ClusterOf);
}

bool Leads(char cluster, const std::string& states) {
  return states.find(cluster) != std::string::npos;
}

TEST(ThreeUpstreams, ANewNodePrefersAForcedSuccessorAndThenTheMajority) {
  for (const std::string& states : AllStatesOfThree()) {
    const auto forced = NodesOf('F', states) + NodesOf('G', states);
    const bool succeeded = forced > 0 && NodesOf('A', states) > 0 && !Leads('A', states);
    const auto answers = succeeded ? forced : 3 - NodesOf('-', states);
    char expected = answers == 0 && states != "---" ? 'e' : '-';
    for (const char cluster : std::string(succeeded ? "FG" : "ABFGRS")) {
      if (2 * NodesOf(cluster, states) > answers) expected = cluster;
    }
    EXPECT_EQ(Target({.unserved = true}, Seen(states, 0)), expected) << states;
    EXPECT_EQ(Target({}, Seen(states, 0)), succeeded ? '-' : expected) << "election: " << states;
    if (expected == '-' && answers > 0) {
      EXPECT_THAT(ChooseCluster({}, Seen(states, 0)).advice, HasSubstr("cannot choose between"));
    }
  }
}

TEST(ThreeUpstreams, ASwitchNeedsALeaderAndEvidenceWithOrWithoutTheRegistry) {
  const Affiliation own = AffiliationOf('A');
  for (const std::string& states : AllStatesOfThree()) {
    EXPECT_EQ(Target(Outage(own, 9), Seen(states)), '-') << "election: " << states;
    for (const int seconds : {10, 60}) {
      const Standing standing = Outage(own, seconds);
      const char target = Target(standing, Seen(states));
      EXPECT_EQ(Target(standing, Seen(states, 0)), target) << states;
      EXPECT_EQ(Target(standing, Seen(states.substr(1) + states[0])), target) << states;
      if (target == '-') {
        const bool contested = NodesOf('A', states) + NodesOf('-', states) < 3;
        EXPECT_NE(ChooseCluster(standing, Seen(states)).advice.empty(), contested) << states;
        continue;
      }
      EXPECT_TRUE(Leads(target, states)) << states;
      EXPECT_EQ(NodesOf('A', states), 0) << states;
      EXPECT_TRUE(NodesOf(target, states) >= 2 || target == 'F' || target == 'G' ||
                  (target == 'R' && seconds == 60))
          << states;
    }
  }
}

TEST(ThreeUpstreams, AnUncontestedReplacementIsFollowed) {
  const Affiliation own = AffiliationOf('A');
  for (const std::string& states : AllStatesOfThree()) {
    for (const char cluster : std::string("BFRS")) {
      const auto nodes = NodesOf(cluster, states);
      if (!Leads(cluster, states) || nodes + NodesOf('-', states) < 3) continue;
      const bool soon = nodes >= 2 || cluster == 'F';
      EXPECT_EQ(Target(Outage(own, 10), Seen(states)), soon ? cluster : '-') << states;
      EXPECT_EQ(Target(Outage(own, 60), Seen(states)), soon || cluster == 'R' ? cluster : '-');
    }
  }
}

TEST(ThreeUpstreams, NoNodeReturnsFromAForcedClusterOrLeavesAHealthyOneForItsCopy) {
  const Affiliation switched = ChooseCluster(Outage(AffiliationOf('A'), 10), Seen("F--")).next;
  const Affiliation started = ChooseCluster({}, Seen("F--", 0)).next;
  const Affiliation told_later{'F', switched.lineage};
  const Affiliation forced_twice = ChooseCluster({}, Seen("H--", 0)).next;
  const Affiliation moved_on = ChooseCluster(Outage(switched, 10), Seen("RRR")).next;
  const Affiliation provisional = ChooseCluster({}, Seen("A--", 0)).next;
  for (const std::string& states : AllStatesOfThree()) {
    for (const Affiliation& own : {switched, started, told_later, forced_twice, moved_on}) {
      EXPECT_NE(Target(Outage(own, 60), Seen(states, 1)), 'A') << states;
    }
    const int seconds = Leads('A', states) ? 60 : 9;
    EXPECT_NE(Target(Outage(provisional, seconds), Seen(states, 1)), 'F') << states;
  }
  EXPECT_EQ(Target(Outage(switched, 10), Seen("BBB")), 'B') << "the old ID, but a new history";
  EXPECT_EQ(Target(Outage(switched, 60), Seen("-G-")), 'G') << "a better survivor was forced";
}

TEST(ThreeUpstreams, KinOfUnknownOrderIsFollowedOnlyAfterAMinuteOfSilence) {
  for (const std::string& states : AllStatesOfThree()) {
    if (NodesOf('A', states) + NodesOf('F', states) + NodesOf('-', states) < 3) continue;
    for (const auto& [ours, kin] : {std::pair('A', 'F'), std::pair('F', 'A')}) {
      Affiliation own{static_cast<unsigned char>(ours), AffiliationOf(ours).lineage};
      own.lineage.predecessors.clear();
      for (const int seconds : {0, 10, 59, 60}) {
        for (const bool provisional : {false, true}) {
          own.provisional = provisional;
          const Standing standing = Outage(own, seconds);
          const std::vector<Sighting> seen = Untold(Seen(states));
          const bool switches = seconds == 60 && Leads(kin, states) && NodesOf(ours, states) == 0;
          EXPECT_EQ(Target(standing, seen), switches ? kin : '-') << ours << " sees " << states;
          EXPECT_THAT(ChooseCluster(standing, seen).advice, testing::Not(HasSubstr("stop")));
        }
      }
    }
  }
}

TEST(ClusterChoice, AnyMemberCanTellThePredecessors) {
  std::vector<Sighting> seen = Untold(Seen("-FF"));
  seen[2].lineage.predecessors = {'A'};
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), seen), 'F');
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), Seen("H--")), 'H') << "it has missed F";
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), Seen("ffH")), 'H');
  seen = Untold(Seen("-FF"));
  seen[2].forced_from = 'A';
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), seen), 'F') << "a survivor of 0.15";
}

TEST(ClusterChoice, APredecessorThatWasLearnedLaterStaysAbandonedAfterASwitch) {
  const Affiliation own{'F', AffiliationOf('F').lineage};
  const Affiliation restored = ChooseCluster(Outage(own, 10), Seen("RRR")).next;
  EXPECT_THAT(ChooseCluster(Outage(restored, 60), Seen("AAA")).advice, HasSubstr("was abandoned"));
}

TEST(ThreeUpstreams, OneNameDecidesAsThreeAddressesDo) {
  for (const std::string& states : AllStatesOfThree()) {
    const std::vector<Sighting> ipv4 = Named(states);
    std::vector<Sighting> registry = Seen(states);
    for (std::size_t i = 0; i < registry.size(); ++i) {
      registry[i].upstream = false;
      registry[i].ip = ipv4[i].ip;
    }
    for (const auto& seen : {ipv4, ipv4 + Named(states, "fd00::"), Named("---", "fd00::") + ipv4}) {
      EXPECT_EQ(Target({}, seen), Target({}, Seen(states, 0))) << states;
      EXPECT_EQ(ChooseCluster({}, seen).next.provisional,
                ChooseCluster({}, Seen(states, 0)).next.provisional)
          << states;
      for (const int seconds : {10, 60}) {
        const Standing own = Outage(AffiliationOf('A'), seconds);
        EXPECT_EQ(Target(own, seen + registry), Target(own, Seen(states))) << states;
        EXPECT_EQ(TakeCensus(own, seen + registry).asked.nodes, 3U) << states;
      }
    }
  }
}

TEST(ClusterChoice, ANodeWithAnIpv4AndAnIpv6AddressCountsOnce) {
  EXPECT_FALSE(ChooseCluster({}, Named("A") + Named("-", "::")).next.provisional);
  EXPECT_EQ(Target({}, Named("S") + Named("S", "::") + Seen("-A", 0)), '-');
}

TEST(ClusterChoice, AdviceTellsTheNodesOfOneNameApart) {
  EXPECT_THAT(ChooseCluster({}, Named("SA-")).advice, HasSubstr("at voters:1 (10.0.0.2)"));
}

TEST(ClusterChoice, ANodeThatReachedOnlyAStrayCorrectsItselfWhileServed) {
  for (const std::string stray : {"S", "B", "R"}) {
    const Standing own = Outage(ChooseCluster({}, Seen(stray + "--", 0)).next, 0);
    EXPECT_TRUE(ChooseCluster(own, Seen(stray + "--", 1)).next.provisional);
    EXPECT_EQ(Target(own, Seen(stray + "A-", 1)), '-');
    EXPECT_EQ(Target(own, Seen(stray + "aa", 1)), '-');
    EXPECT_EQ(Target(own, Seen(stray + "AA", 1)), 'A');
    EXPECT_EQ(Target(own, Seen(stray + "AA--", 1)), 'A') << "two addresses are retired";
  }
}

TEST(ClusterChoice, AnotherClusterAtRetiredAddressesTakesNoNodes) {
  const Standing own = Outage(ChooseCluster({}, Seen("A--", 0)).next, 0);
  EXPECT_EQ(Target(own, Seen("a--SS")), '-');
  const Affiliation confirmed = ChooseCluster(own, Seen("AAA--")).next;
  EXPECT_EQ(Target(Outage(confirmed, 60), Seen("ASS", 1)), '-');
}

TEST(ClusterChoice, ARestoreOntoOneVoterCanBeCorrected) {
  const Affiliation restored = ChooseCluster(Outage(AffiliationOf('A'), 60), Seen("R--")).next;
  EXPECT_EQ(Target(Outage(restored, 10), Seen("-AA", 1)), 'A');
}

TEST(ClusterChoice, ANodeThatJoinedEmptyFoundersLeavesThemForAClusterWithALeader) {
  const Standing own{ChooseCluster({}, Seen("ee-", 0)).next};
  EXPECT_TRUE(own.affiliation.provisional);
  EXPECT_EQ(ChooseCluster(own, Seen("eea", 0)).action, Action::kWait);
  EXPECT_EQ(ChooseCluster(own, Seen("eeF", 0)).action, Action::kSwitch);
}

TEST(ClusterChoice, ANodeAtTwoAddressesCountsOnce) {
  std::vector<Sighting> seen = Seen("SSA", 0);
  seen[1].node = seen[0].node;
  EXPECT_EQ(Target({}, seen), '-');
}

TEST(ClusterChoice, AStrayVoterChangesNothingAsTheOnlyUpstream) {
  for (const char* states : {"S--", "B--"}) {
    std::vector<Sighting> seen = Seen(states);
    seen[1].upstream = seen[2].upstream = false;
    EXPECT_EQ(Target(Outage(AffiliationOf('A'), 60), seen), '-');
    EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), {seen[0]}), states[0]) << "the only voter";
  }
}

TEST(ClusterChoice, VotersOnNewHostsAreFollowedAfterAMinute) {
  std::vector<Sighting> seen = Seen("---S");
  for (Sighting& node : seen) node.upstream = node.registered == NodeId();
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 59), seen), '-');
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 60), seen), 'S');
}

TEST(ClusterChoice, DeadUpstreamsOnlyDelayTheSwitchToRecreatedVoters) {
  std::vector<Sighting> seen = Seen("B-", 1);
  seen[0].upstream = false;
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), seen), '-');
  EXPECT_EQ(ChooseCluster(Outage(AffiliationOf('A'), 60), seen).next.addresses,
            std::vector{seen[0].address});
}

TEST(ClusterChoice, NeitherAnOldLearnerNorAVoterBeforeTheForkPreventsASwitch) {
  std::vector<Sighting> seen = Seen("SSa");
  seen[2].voter = false;
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), seen), 'S');
  seen = Seen("AAa");
  seen[2].lineage = replica::Elected({}, 'A');
  seen[0].lineage = seen[1].lineage = replica::Elected(seen[2].lineage, 'X');
  EXPECT_EQ(Target(Outage(AffiliationOf('A'), 10), seen), 'X');
}

TEST(ClusterChoice, AShorterLogIsForeignOnlyIfAQuorumConfirmedItLater) {
  Standing own = Outage(AffiliationOf('A'), 60);
  own.committed = Index(20);
  own.committed_by = 100;
  std::vector<Sighting> seen = Seen("A");
  seen[0].fresh_as_of = 99;
  EXPECT_EQ(Target(own, seen), '-');
  seen[0].fresh_as_of = 101;
  EXPECT_EQ(Target(own, seen), 'A');
}

TEST(ClusterChoice, ALogMismatchCountsOnlyAgainstVotersWithoutTermIds) {
  Standing own = Outage(AffiliationOf('A'), 60);
  std::vector<Sighting> seen = Seen("A");
  seen[0].lineage = {};
  EXPECT_EQ(Target(own, seen), '-');
  own.log_differs = true;
  EXPECT_EQ(Target(own, seen), 'A');
  EXPECT_EQ(Target(own, Seen("BAA")), '-');
}

TEST(ThreeUpstreams, ANodeWithAuthenticationDoesNotSwitchToAClusterWithoutIt) {
  for (const std::string_view states : {"BBB", "RRR", "SSS", "F--"}) {
    Standing own = Outage(AffiliationOf('A'), 100);
    std::vector<Sighting> seen = Seen(states);
    own.auth_enabled = true;
    EXPECT_EQ(Target(own, seen), '-');
    EXPECT_THAT(ChooseCluster(own, seen).advice, HasSubstr("etcdctl auth enable"));
    EXPECT_EQ(Target(Outage(AffiliationOf('A'), 100), seen), states[0]);
    seen[0].auth_enabled = true;
    EXPECT_EQ(Target(own, seen), states[0]) << "the others lag";
  }
}

}  // namespace
}  // namespace coppice::links
