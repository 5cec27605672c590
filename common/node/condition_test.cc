#include "common/node/condition.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/node/condition_views.h"

namespace coppice::node {
namespace {

constexpr const char* kNotCaughtUp = "not caught up, too stale, or not in the registry";

Evidence HealthyEvidence() {
  return {.contact = {.has_leader = true, .has_route = true, .current = true},
          .knows_leader = true,
          .had_round = true,
          .registered = true,
          .had_data = true};
}

Facts FactsFrom(const Evidence& evidence) {
  Facts facts;
  facts.condition = DecideCondition(evidence);
  facts.leader = NodeId(evidence.knows_leader ? 1 : 0);
  facts.members = std::make_shared<const Members>();
  return facts;
}

// Calls `visit` with every combination of evidence that a role's Contact allows.
void ForAllEvidence(const std::function<void(const Evidence&)>& visit) {
  Evidence in;
  const std::vector<bool*> flags = {
      &in.contact.has_leader, &in.contact.current, &in.knows_leader,      &in.had_round,
      &in.registered,         &in.had_data,        &in.below_rules_floor, &in.below_served_mark,
      &in.apply_blocked,      &in.commit_stalled,  &in.stopping};
  for (unsigned bits = 0; bits < 8U << flags.size(); ++bits) {
    for (std::size_t i = 0; i < flags.size(); ++i) *flags[i] = (bits >> (i + 3) & 1) != 0;
    in.trouble = (bits & 1) != 0   ? Trouble::kStandstill
                 : (bits & 4) != 0 ? Trouble::kSlow
                                   : Trouble::kNone;
    in.contact.cut_off = (bits & 2) != 0 ? "cut off" : nullptr;
    if (in.contact.cut_off != nullptr && in.contact.current) continue;
    SCOPED_TRACE(bits);
    visit(in);
    if (testing::Test::HasFailure()) return;
  }
}

TEST(Condition, EachCauseHasItsStateAndItsReasons) {
  using State = Condition::State;
  struct Case {
    std::function<void(Evidence&)> change;
    State state;
    std::string linearizable_read;
    std::string serving;
  };

  const std::vector<Case> cases = {
      {[](Evidence&) {}, State::kReady, "", ""},
      {[](Evidence& in) { in.low_on_disk = true; }, State::kReady, "", ""},
      {[](Evidence& in) { in.commit_stalled = true; }, State::kReady, api::kCommitStalled, ""},
      {[](Evidence& in) { in.stopping = true; }, State::kReady, "", "stopping"},
      // A learner that has lost its upstream is ready until it is too stale.
      {[](Evidence& in) { in.contact.has_leader = false; }, State::kReady, "", ""},
      {[](Evidence& in) { in.trouble = Trouble::kSlow; }, State::kSlow, Describe(Trouble::kSlow),
       ""},
      {[](Evidence& in) {
         in.trouble = Trouble::kSlow;
         in.apply_blocked = true;
       },
       State::kCatchingUp, Describe(Trouble::kSlow), kNotCaughtUp},
      {[](Evidence& in) { in.contact.current = false; }, State::kCatchingUp, "", kNotCaughtUp},
      {[](Evidence& in) { in.had_round = false; }, State::kCatchingUp, "", kNotCaughtUp},
      {[](Evidence& in) { in.registered = false; }, State::kCatchingUp, "", kNotCaughtUp},
      {[](Evidence& in) { in.apply_blocked = true; }, State::kCatchingUp, "", kNotCaughtUp},
      {[](Evidence& in) { in.below_served_mark = true; }, State::kCatchingUp, "", kNotCaughtUp},
      {[](Evidence& in) { in.contact = {.has_leader = true, .cut_off = "wall"}; }, State::kCutOff,
       "wall", ""},
      {[](Evidence& in) { in.contact = {}; }, State::kNoLeader, "no leader", ""},
      {[](Evidence& in) { in = {}; }, State::kNoLeader, "no leader", api::kNoDataYet},
      {[](Evidence& in) { in.trouble = Trouble::kLogFull; }, State::kStalled,
       Describe(Trouble::kLogFull), Describe(Trouble::kLogFull)},
  };
  for (const Case& each : cases) {
    SCOPED_TRACE(&each - cases.data());
    Evidence evidence = HealthyEvidence();
    each.change(evidence);
    const Facts facts = FactsFrom(evidence);
    EXPECT_EQ(facts.condition.state, each.state);
    EXPECT_EQ(HealthStatusOf(facts).no_quorum, each.linearizable_read);
    EXPECT_EQ(HealthStatusOf(facts).not_serving, each.serving);
  }
}

TEST(Condition, TheRulesFloorComesBeforeTheServedMarkAndTheData) {
  const auto data = [](bool below_floor, bool below_mark, bool had_data) {
    return DecideCondition({.had_data = had_data,
                            .below_rules_floor = below_floor,
                            .below_served_mark = below_mark})
        .data;
  };
  EXPECT_EQ(data(false, false, true), Condition::Data::kPresent);
  EXPECT_EQ(data(false, false, false), Condition::Data::kJoining);
  EXPECT_EQ(data(false, true, true), Condition::Data::kBelowMark);
  EXPECT_EQ(data(false, true, false), Condition::Data::kJoiningBelowMark);
  for (const bool below_mark : {false, true}) {
    EXPECT_EQ(data(true, below_mark, false), Condition::Data::kRulesInDoubt);
    EXPECT_EQ(data(true, below_mark, true), Condition::Data::kRulesInDoubt);
  }
}

TEST(Condition, AllViewsAgreeOnAnyEvidence) {
  ForAllEvidence([](const Evidence& in) {
    const Facts facts = FactsFrom(in);
    const Condition& condition = facts.condition;
    const api::HealthStatus health = HealthStatusOf(facts);
    const replica::NodeState told = NodeStateOf(facts);
    EXPECT_EQ(health.no_quorum.empty() && health.not_serving.empty(),
              told.ready && !told.draining && !told.commit_stalled);
    EXPECT_EQ(health.hang, "") << "no condition fails /livez";
    EXPECT_EQ(condition.withholds_data(), in.below_rules_floor || in.below_served_mark);
    EXPECT_FALSE(condition.withholds_data() && (told.ready || told.has_state));
    EXPECT_FALSE(in.trouble == Trouble::kSlow && !in.stopping && health.no_quorum.empty());
    EXPECT_EQ(condition.stalled(), IsStall(in.trouble));
    if (!condition.stalled()) return;
    EXPECT_FALSE(health.has_leader || condition.serves_hasleader());
    EXPECT_THAT(StatusErrorsOf(facts), testing::Contains(Describe(in.trouble)));
  });
}

TEST(Condition, TheStatusOfASlowNodeGivesTheReasonWhileItWorksOnABacklog) {
  const auto says_slow = [](const std::function<void(Evidence&)>& change) {
    Evidence in = HealthyEvidence();
    in.trouble = Trouble::kSlow;
    in.has_backlog = true;
    change(in);
    return testing::Value(StatusErrorsOf(FactsFrom(in)), testing::Contains(Describe(in.trouble)));
  };
  EXPECT_TRUE(says_slow([](Evidence& in) { in.has_backlog = false; }));
  EXPECT_TRUE(says_slow([](Evidence& in) { in.contact.current = false; }));
  EXPECT_TRUE(says_slow([](Evidence& in) { in.contact = {}; }));
  EXPECT_FALSE(says_slow([](Evidence& in) { in.apply_blocked = true; }));
  EXPECT_FALSE(says_slow([](Evidence& in) { in.contact.current = in.has_backlog = false; }));
}

TEST(Condition, AnAttachedNodeToleratesASlowEtcd) {
  Evidence in = HealthyEvidence();
  in.contact.has_leader = false;
  in.recent_round = true;
  EXPECT_FALSE(DecideCondition(in).confirmed);
  in.attached = true;
  EXPECT_TRUE(DecideCondition(in).confirmed);
  in.trouble = Trouble::kAwaitsEtcd;
  EXPECT_TRUE(DecideCondition(in).relays_to_etcd);
  in.trouble = Trouble::kLogFull;
  EXPECT_FALSE(DecideCondition(in).relays_to_etcd);
}

TEST(Condition, TheMostUsefulSymptomIsTheReason) {
  const auto reasons = [](Trouble trouble, const Symptoms& symptoms) {
    const api::HealthStatus health = HealthStatusOf(FactsFrom({.trouble = trouble}), symptoms);
    return health.no_quorum + ", " + health.not_serving;
  };
  EXPECT_EQ(reasons(Trouble::kNone, {.join = "join"}), "join, join");
  EXPECT_EQ(reasons(Trouble::kAwaitsSnapshot, {.join = "join"}), "join, join");
  const std::string disk = Describe(Trouble::kLogFull);
  EXPECT_EQ(reasons(Trouble::kLogFull, {.join = "join"}), disk + ", " + disk);
  EXPECT_EQ(reasons(Trouble::kLogFull, {.memory = "memory"}), disk + ", memory");
  EXPECT_EQ(reasons(Trouble::kLogFull, {.memory = "memory", .obstacle = "kept"}), "kept, kept");
  const Facts ready = FactsFrom(HealthyEvidence());
  EXPECT_EQ(HealthStatusOf(ready, {.memory = "memory", .join = "join"}).not_serving, "");
  EXPECT_EQ(HealthStatusOf(ready, {.starting = true}).not_serving, "starting");
}

}  // namespace
}  // namespace coppice::node
