#include "common/replica/read/read_gate.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "common/replica/read/overlap.h"

namespace coppice::replica {
namespace {

using Gate = ReadGate;
constexpr Time kStart = 1'000'000'000;

ReadGateConfig QuietConfig() {
  ReadGateConfig config;
  config.boot_nonce = 7;
  config.gap_max = 0;
  config.refresh_interval = 0;
  return config;
}

struct GateFixture {
  explicit GateFixture(ReadGateConfig config = QuietConfig()) : gate(config) {}

  Gate::Output& Do(const Gate::Input& input) {
    out = {};
    gate.Step(now, input, out);
    return out;
  }
  // Upstream up, first round done at index 10, applied 10.
  void Warm() {
    Do(Gate::UpstreamUp{});
    ASSERT_EQ(out.send.size(), 1U);
    const auto id = out.send[0].id;
    Do(Gate::Applied{Index(10)});
    Do(Gate::UpstreamAnswer{id, Index(10)});
    ASSERT_EQ(gate.fresh_as_of(), kStart);
    now += 10;
  }
  std::uint64_t Ask(int loop, int slot = 0) {
    Do(Gate::LocalWaiting{loop, slot});
    return out.send.empty() ? 0 : out.send[0].id;
  }

  Time now = kStart;
  Gate gate;
  Gate::Output out;
};

TEST(ReadGate, SendsTheFirstRoundUnaskedOnceUpstreamIsUp) {
  GateFixture f;
  EXPECT_EQ(f.gate.NextDeadline(), kNever);
  EXPECT_EQ(f.Do(Gate::UpstreamUp{}).send.size(), 1U);
  EXPECT_EQ(f.gate.fresh_as_of(), 0);
}

TEST(ReadGate, ARoundTakesAllThatWaitsInATurn) {
  GateFixture f;
  f.Warm();
  const std::vector<Gate::Input> inputs = {Gate::LocalWaiting{0, 0}, Gate::LocalWaiting{3, 1},
                                           Gate::ChildRound{5, 77, false},
                                           Gate::ChildRound{6, 78, true}};
  f.out = {};
  f.gate.Step(f.now, inputs, f.out);
  ASSERT_EQ(f.out.send.size(), 1U);
  f.Do(Gate::UpstreamAnswer{f.out.send[0].id, Index(10)});
  EXPECT_EQ(f.out.serve.size(), 2U);
  ASSERT_EQ(f.out.answer.size(), 2U);
  EXPECT_EQ(f.out.answer[0].child_id, 77U);
  EXPECT_EQ(f.out.answer[1].child_id, 78U);
}

TEST(ReadGate, WhatComesLaterIsNotAttachedToARoundAlreadySent) {
  GateFixture f;
  f.Warm();
  const auto first = f.Ask(0);
  const auto second = f.Ask(1);
  ASSERT_NE(second, 0U);
  f.Do(Gate::UpstreamAnswer{first, Index(10)});
  ASSERT_EQ(f.out.serve.size(), 1U);
  EXPECT_EQ(f.out.serve[0].loop, 0);
}

TEST(ReadGate, AtMostTwoRoundsAreOutAtAFastUpstream) {
  GateFixture f;
  f.Warm();
  const auto first = f.Ask(0);
  f.Ask(1);
  EXPECT_EQ(f.Ask(2), 0U);
  EXPECT_EQ(f.gate.rounds_out(), 2);
  f.Do(Gate::UpstreamAnswer{first, Index(10)});
  EXPECT_EQ(f.out.send.size(), 1U);
}

TEST(ReadGate, ServesLocallyOnlyOnceTheIndexIsAppliedAndChildrenAtOnce) {
  GateFixture f;
  f.Warm();
  f.Do(Gate::ChildRound{5, 77, false});
  const auto child_round = f.out.send.at(0).id;
  const auto id = f.Ask(0);
  f.Do(Gate::UpstreamAnswer{child_round, Index(20)});
  EXPECT_EQ(f.out.answer.size(), 1U);
  f.Do(Gate::UpstreamAnswer{id, Index(21)});
  EXPECT_TRUE(f.out.serve.empty());
  f.Do(Gate::Applied{Index(20)});
  EXPECT_TRUE(f.out.serve.empty());
  f.Do(Gate::Applied{Index(21)});
  ASSERT_EQ(f.out.serve.size(), 1U);
  EXPECT_EQ(f.out.serve[0].index, Index(21));
}

TEST(ReadGate, FreshAsOfIsTheTimeBeforeTheRoundLeftAndNeverGoesBack) {
  GateFixture f;
  f.Warm();
  const Time t1 = f.now;
  const auto first = f.Ask(0);
  f.now += 100;
  const Time t2 = f.now;
  const auto second = f.Ask(1);
  f.now += 300;
  f.Do(Gate::UpstreamAnswer{second, Index(10)});
  EXPECT_EQ(f.out.publish_fresh, t2);
  f.Do(Gate::UpstreamAnswer{first, Index(10)});
  EXPECT_FALSE(f.out.publish_fresh.has_value());
  EXPECT_EQ(f.gate.fresh_as_of(), t2);
  EXPECT_LT(t1, t2);
}

TEST(ReadGate, FreshnessWaitsForApply) {
  GateFixture f;
  f.Warm();
  const Time sent = f.now;
  const auto id = f.Ask(0);
  f.now += 50;
  EXPECT_FALSE(f.Do(Gate::UpstreamAnswer{id, Index(11)}).publish_fresh.has_value());
  f.now += 50;
  EXPECT_EQ(f.Do(Gate::Applied{Index(11)}).publish_fresh, sent);
}

TEST(ReadGate, ALostRoundIsAskedAgainUnderAnotherId) {
  GateFixture f;
  f.Warm();
  const auto id = f.Ask(0);
  EXPECT_EQ(f.gate.NextDeadline(), f.now + 20 * kMillisecond);
  f.now += 20 * kMillisecond;
  f.Do(Gate::Timer{});
  ASSERT_EQ(f.out.send.size(), 1U);
  const auto retry = f.out.send[0].id;
  EXPECT_NE(retry, id);
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{retry, Index(10)}).serve.size(), 1U);
  EXPECT_TRUE(f.Do(Gate::UpstreamAnswer{id, Index(10)}).serve.empty()) << "served already";
}

// Under load a leader may take a second for a round, however often it is asked.
TEST(ReadGate, ASlowUpstreamsFirstAnswerServesWhoWasInTheRoundThen) {
  GateFixture f;
  f.Warm();
  const Time asked = f.now;
  const std::uint64_t first = f.Ask(0);
  while (f.gate.NextDeadline() < asked + kSecond) {
    f.now = f.gate.NextDeadline();
    f.Do(Gate::Timer{});
  }
  f.now = asked + kSecond;
  const std::uint64_t later = f.Ask(1);
  EXPECT_NE(later, 0U);
  f.Do(Gate::UpstreamAnswer{first, Index(10)});
  ASSERT_EQ(f.out.serve.size(), 1U);
  EXPECT_EQ(f.out.serve[0].loop, 0) << "the other one came after the round had left";
  EXPECT_EQ(f.gate.fresh_as_of(), asked);
}

TEST(ReadGate, ARefusalOfAnOlderTryDoesNotEndTheRound) {
  GateFixture f;
  f.Warm();
  const std::uint64_t first = f.Ask(0);
  f.now = f.gate.NextDeadline();
  const std::uint64_t second = f.Do(Gate::Timer{}).send.at(0).id;
  f.Do(Gate::UpstreamRefused{first});
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{second, Index(10)}).serve.size(), 1U);
}

TEST(ReadGate, IdsOfTwoBootsDoNotMeet) {
  ReadGateConfig other = QuietConfig();
  other.boot_nonce = 8;
  GateFixture a;
  GateFixture b(other);
  EXPECT_NE(a.Do(Gate::UpstreamUp{}).send[0].id, b.Do(Gate::UpstreamUp{}).send[0].id);
}

TEST(ReadGate, AnUpstreamThatGoesKeepsLocalReadsWaitingAndRefusesChildren) {
  GateFixture f;
  f.Warm();
  const auto id = f.Ask(0);
  f.Do(Gate::ChildRound{5, 77, false});
  f.Do(Gate::UpstreamDown{});
  ASSERT_EQ(f.out.refuse.size(), 1U);
  EXPECT_EQ(f.out.refuse[0].child_id, 77U);
  EXPECT_EQ(f.Do(Gate::ChildRound{5, 79, false}).refuse.size(), 1U);
  EXPECT_TRUE(f.Do(Gate::UpstreamAnswer{id, Index(10)}).serve.empty());
  f.Do(Gate::UpstreamUp{});
  ASSERT_EQ(f.out.send.size(), 1U);
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{f.out.send[0].id, Index(10)}).serve.size(), 1U);
}

TEST(ReadGate, ARefusedRoundIsAskedAnewAfterAPause) {
  GateFixture f;
  f.Warm();
  const auto id = f.Ask(0);
  EXPECT_TRUE(f.Do(Gate::UpstreamRefused{id}).send.empty());
  f.now = f.gate.NextDeadline();
  ASSERT_EQ(f.Do(Gate::Timer{}).send.size(), 1U);
  EXPECT_NE(f.out.send[0].id, id);
}

TEST(ReadGate, ALoneReaderIsNeverHeldBack) {
  ReadGateConfig config = QuietConfig();
  config.gap_max = 500;
  GateFixture f(config);
  f.Warm();
  for (int i = 0; i < 5; ++i) {
    const auto id = f.Ask(0);
    EXPECT_NE(id, 0U);
    f.now += 100;
    f.Do(Gate::UpstreamAnswer{id, Index(10)});
    f.now += 10;
  }
}

TEST(ReadGate, UnderLoadTheGapBetweenRoundsGrowsButNotAboveItsMaximum) {
  ReadGateConfig config = QuietConfig();
  config.gap_max = 500;
  GateFixture f(config);
  f.Warm();
  std::vector<bool> busy(10);  // loops with a read in the gate
  std::vector<std::pair<Time, std::uint64_t>> sent;
  std::size_t answered = 0;
  const auto take = [&] {
    for (const auto& send : f.out.send) sent.emplace_back(f.now, send.id);
    for (const auto& serve : f.out.serve) busy[static_cast<std::size_t>(serve.loop)] = false;
  };
  for (int tick = 0; tick < 2000; ++tick, f.now += 10) {
    const auto loop = static_cast<std::size_t>(tick) % busy.size();
    if (!busy[loop]) {
      busy[loop] = true;
      f.Do(Gate::LocalWaiting{static_cast<int>(loop), 0});
      take();
    }
    while (answered < sent.size() && sent[answered].first + 100 <= f.now) {
      f.Do(Gate::UpstreamAnswer{sent[answered++].second, Index(10)});
      take();
    }
    f.Do(Gate::Timer{});
    take();
  }
  Micros longest = 0;
  for (std::size_t i = 1; i < sent.size(); ++i) {
    longest = std::max(longest, sent[i].first - sent[i - 1].first);
  }
  EXPECT_GE(longest, 250);
  EXPECT_LE(longest, 510) << "a tick more";
}

TEST(ReadGate, TheGapHoldsAReadOnlyForWhatEarlierHopsHaveLeftOfThePause) {
  ReadGateConfig config = QuietConfig();
  config.gap_max = 4000;  // its first step is 500
  GateFixture f(config);
  f.Warm();
  f.Ask(0);
  const std::uint64_t second = f.Ask(1);
  ASSERT_EQ(f.Ask(2), 0U);
  ASSERT_TRUE(f.Do(Gate::UpstreamAnswer{second, Index(10)}).send.empty());
  EXPECT_EQ(f.gate.NextDeadline(), f.now + 500);

  f.Do(Gate::ChildRound{.child = 1, .child_id = 1, .paused = kReadPauseMax - 200});
  EXPECT_EQ(f.gate.NextDeadline(), f.now + 200);
  f.now += 100;
  ASSERT_EQ(f.Do(Gate::LocalWaiting{3, 0, kReadPauseMax}).send.size(), 1U);
  EXPECT_EQ(f.out.send[0].paused, kReadPauseMax);

  f.Do(Gate::LocalWaiting{4, 0, 1000});
  f.now += 500;
  ASSERT_EQ(f.Do(Gate::Timer{}).send.size(), 1U);
  EXPECT_EQ(f.out.send[0].paused, 1500);
}

TEST(ReadGate, AnIdleGateRefreshesAtItsIntervalAndOtherRoundsCountAsRefresh) {
  ReadGateConfig config = QuietConfig();
  config.refresh_interval = 100 * kMillisecond;
  GateFixture f(config);
  f.Warm();
  EXPECT_EQ(f.gate.NextDeadline(), kStart + 100 * kMillisecond);
  f.now = kStart + 90 * kMillisecond;
  const auto id = f.Ask(0);
  f.Do(Gate::UpstreamAnswer{id, Index(10)});
  EXPECT_EQ(f.gate.NextDeadline(), kStart + 190 * kMillisecond);
  f.now = f.gate.NextDeadline();
  f.Do(Gate::Timer{});
  ASSERT_EQ(f.out.send.size(), 1U);
  EXPECT_TRUE(f.out.send[0].relaxed);
}

TEST(ReadGate, WithoutARefreshIntervalNoRoundGoesUnasked) {
  GateFixture f;
  f.Warm();
  EXPECT_EQ(f.gate.NextDeadline(), kNever);
  f.Do(Gate::SetRefresh{100 * kMillisecond});
  EXPECT_LT(f.gate.NextDeadline(), kNever);
}

TEST(ReadGate, IdleRoundsOfChildrenWaitForEachOther) {
  GateFixture f;
  f.Warm();
  EXPECT_TRUE(f.Do(Gate::ChildRound{1, 11, true}).send.empty());
  f.now += 5 * kMillisecond;
  EXPECT_TRUE(f.Do(Gate::ChildRound{2, 22, true}).send.empty());
  f.now = f.gate.NextDeadline();
  EXPECT_EQ(f.now, kStart + 10 + 25 * kMillisecond);
  ASSERT_EQ(f.Do(Gate::Timer{}).send.size(), 1U);
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{f.out.send[0].id, Index(10)}).answer.size(), 2U);
}

// The answer comes with the leader's next heartbeat: for the second as soon as for the first.
TEST(ReadGate, AnIdleRoundDoesNotWaitForTheAnswerToAnother) {
  GateFixture f;
  f.Warm();
  for (std::uint64_t child = 1; child <= 4; ++child) {
    f.Do(Gate::ChildRound{child, child, true});
    const Time asked = f.now;
    f.now = f.gate.NextDeadline();
    EXPECT_EQ(f.now, asked + 25 * kMillisecond);
    EXPECT_EQ(f.Do(Gate::Timer{}).send.size(), 1U) << "child " << child;
  }
}

TEST(ReadGate, IdleRoundsDoNotHoldUpOneThatSomebodyWaitsFor) {
  ReadGateConfig config = QuietConfig();
  config.refresh_interval = 100 * kMillisecond;
  GateFixture f(config);
  f.Warm();
  std::vector<std::uint64_t> idle;
  while (idle.size() < 6) {
    f.now = f.gate.NextDeadline();
    for (const auto& send : f.Do(Gate::Timer{}).send) idle.push_back(send.id);
  }
  f.Do(Gate::ChildRound{1, 11, true});
  EXPECT_TRUE(f.out.send.empty()) << "nobody is in a hurry";
  f.Do(Gate::LocalWaiting{0, 0});
  ASSERT_EQ(f.out.send.size(), 1U);
  EXPECT_FALSE(f.out.send[0].relaxed);
  f.Do(Gate::UpstreamAnswer{f.out.send[0].id, Index(10)});
  EXPECT_EQ(f.out.serve.size(), 1U);
  EXPECT_EQ(f.out.answer.size(), 1U) << "the idle child comes along";
  f.Do(Gate::UpstreamAnswer{idle[0], Index(10)});
  EXPECT_TRUE(f.out.serve.empty());
}

TEST(ReadGate, FreshnessIsLostAfterThreeElectionTimeoutsWithoutARound) {
  ReadGateConfig config = QuietConfig();
  config.refresh_interval = 100 * kMillisecond;
  GateFixture f(config);
  f.Warm();
  EXPECT_TRUE(f.gate.confirmed());
  std::optional<bool> change;
  Time lost_at = 0;
  for (int i = 0; i < 200 && !change; ++i) {
    f.now = f.gate.NextDeadline();
    change = f.Do(Gate::Timer{}).confirmed;
    lost_at = f.now;
  }
  EXPECT_EQ(change, false);
  EXPECT_EQ(lost_at, kStart + 3 * kSecond);
}

TEST(ReadGate, ARetryingChildDoesNotPileUp) {
  GateFixture f;
  f.Warm();
  f.Ask(0);
  f.Ask(1);
  std::size_t refused = 0;
  for (std::uint64_t i = 0; i < 100; ++i)
    refused += f.Do(Gate::ChildRound{5, i, false}).refuse.size();
  EXPECT_EQ(refused, 92U);
}

TEST(ReadGate, AChildThatIsGoneIsNotAnswered) {
  GateFixture f;
  f.Warm();
  f.Do(Gate::ChildRound{5, 77, false});
  const auto id = f.out.send.at(0).id;
  f.Do(Gate::ChildGone{5});
  EXPECT_TRUE(f.Do(Gate::UpstreamAnswer{id, Index(10)}).answer.empty());
}

constexpr Gate::Witness kWitness{NodeId(2), Term(3)};

TEST(ReadGate, ARoundOfOneFollowerHasItsWitnessAndDoesNotMakeThisNodeFresh) {
  GateFixture f;
  f.Warm();
  const Gate::SendRound round = f.Do(Gate::ChildRound{5, 77, false, kWitness}).send.at(0);
  EXPECT_EQ(round.witness, kWitness);
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{round.id, Index(10)}).answer.size(), 1U);
  EXPECT_EQ(f.gate.fresh_as_of(), kStart);
}

TEST(ReadGate, AnAnswerServesEarlierRoundsUnlessItHasAWitness) {
  GateFixture f;
  f.Warm();
  f.Ask(0);
  const auto witnessed = f.Do(Gate::ChildRound{5, 77, false, kWitness}).send.at(0).id;
  EXPECT_TRUE(f.Do(Gate::UpstreamAnswer{witnessed, Index(10)}).serve.empty());
  EXPECT_LT(f.gate.NextDeadline(), kNever) << "the first is still to be retried";
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{f.Ask(1), Index(10)}).serve.size(), 2U);
}

TEST(ReadGate, ALongOutageCostsARoundASecondAndLosesNoLocalRead) {
  GateFixture f;
  f.Warm();
  std::uint64_t last = f.Ask(0);
  int rounds = 0;
  for (std::uint64_t i = 0; i < 10'000; ++i, f.now += 100 * kMillisecond) {
    for (const auto& send : f.Do(Gate::ChildRound{5, i, false}).send) {
      last = send.id;
      ++rounds;
    }
    ASSERT_LE(f.gate.rounds_out(), kGateRoundsMax);
  }
  EXPECT_LT(rounds, 1100);
  EXPECT_EQ(f.Do(Gate::UpstreamAnswer{last, Index(10)}).serve.size(), 1U);
  EXPECT_LT(f.out.answer.size(), 400U);
}

TEST(ReadGate, ARoundWithAnybodyElseHasNoWitness) {
  for (const Gate::Input& other :
       std::vector<Gate::Input>{Gate::LocalWaiting{0, 0}, Gate::ChildRound{6, 78, true},
                                Gate::ChildRound{6, 78, false, {NodeId(3), Term(3)}},
                                Gate::ChildRound{5, 78, false, {NodeId(2), Term(4)}}}) {
    GateFixture f;
    f.Warm();
    const std::vector<Gate::Input> inputs = {Gate::ChildRound{5, 77, false, kWitness}, other};
    f.out = {};
    f.gate.Step(f.now, inputs, f.out);
    EXPECT_EQ(f.out.send.at(0).witness, Gate::Witness());
  }
}

TEST(ReadGate, RoundsWithAWitnessDoNotPostponeTheRefresh) {
  ReadGateConfig config = QuietConfig();
  config.refresh_interval = 100 * kMillisecond;
  GateFixture f(config);
  f.Warm();
  for (std::uint64_t i = 0; i < 1000; ++i) {
    f.now += kMillisecond;
    const auto id = f.Do(Gate::ChildRound{5, i, false, kWitness}).send.at(0).id;
    f.Do(Gate::UpstreamAnswer{id, Index(10)});
    ASSERT_LE(f.now - f.gate.fresh_as_of(), config.refresh_interval + kMillisecond);
  }
}

}  // namespace
}  // namespace coppice::replica
