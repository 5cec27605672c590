#include "common/replica/read/read_slack.h"

#include <gtest/gtest.h>

#include <vector>

#include "common/replica/read/read_gate.h"

namespace coppice::replica {
namespace {

TEST(ReadSlack, OnlyAConnectionThatHasReadBeforeHasSlack) {
  ReadSlack slack;
  Time now = 100 * kSecond;
  for (std::uint64_t connection = 1; connection <= 5000; ++connection, now += kSecond) {
    ASSERT_EQ(slack.Take(now, connection), 0);
  }
  EXPECT_EQ(slack.Take(now, 5000), kReadSlackMax);
}

TEST(ReadSlack, AClosedLoopWaitsForATwentiethOfItsTimeHoweverLongItWasQuiet) {
  for (const Micros latency : {Micros{100}, kMillisecond, 30 * kMillisecond}) {
    ReadSlack slack;
    slack.Take(0, 7);
    const Time start = 3600 * kSecond;
    Micros waited = 0;
    Time now = start;
    while (now < start + kSecond) {
      const Micros wait = slack.Take(now, 7);
      waited += wait;
      now += wait + latency;
    }
    EXPECT_LE(waited, (now - start) / 20 + ReadSlack::kSavedMax) << latency;
  }
}

// A gate whose upstream answers after 400 us.
class SlackGateTest : public testing::Test {
 protected:
  static constexpr Micros kRoundTrip = 400;
  static constexpr Micros kGapMax = 500;

  SlackGateTest() {
    Do(ReadGate::UpstreamUp{});
    RunFor(kMillisecond);
  }
  void Do(const ReadGate::Input& input) {
    ReadGate::Output out;
    gate.Step(now, input, out);
    for (const ReadGate::SendRound& send : out.send) rounds.push_back({now, send.id, send.paused});
  }
  void RunFor(Micros time) {
    for (const Time end = now + time; now < end;) {
      now += 10;
      while (answered < rounds.size() && rounds[answered].sent_at + kRoundTrip <= now) {
        Do(ReadGate::UpstreamAnswer{rounds[answered++].id, Index(0)});
      }
      if (now >= gate.NextDeadline()) Do(ReadGate::Timer{});
    }
  }
  // Reads overlap for 100 ms. Returns the number of their rounds.
  std::size_t Load(Micros slack) {
    const std::size_t before = rounds.size();
    for (int i = 0; i < 1000; ++i) {
      Do(ReadGate::LocalWaiting{.slack = slack});
      RunFor(100);
    }
    return rounds.size() - before;
  }
  // Returns how long `input` waits for its round, if it comes as the previous one leaves.
  Micros WaitUnderLoad(const ReadGate::Input& input) {
    Load(kReadSlackMax);
    Do(ReadGate::LocalWaiting{.slack = kReadSlackMax});
    AwaitRound();
    const Time arrived = now;
    Do(ReadGate::LocalWaiting{.slack = kReadSlackMax});
    Do(input);
    AwaitRound();
    return now - arrived;
  }
  void AwaitRound() {
    while (gate.NextDeadline() <= now + kReadSlackMax) RunFor(10);
  }

  struct Round {
    Time sent_at;
    std::uint64_t id;
    Micros paused;
  };
  Time now = 100 * kSecond;
  ReadGate gate{{.gap_max = kGapMax, .refresh_interval = 0}};
  std::vector<Round> rounds;
  std::size_t answered = 0;
};

TEST_F(SlackGateTest, OverlappingReadsWithSlackShareARoundEveryTwoMilliseconds) {
  Load(kReadSlackMax);
  EXPECT_NEAR(Load(kReadSlackMax), 49, 2);
  for (const Round& round : rounds) EXPECT_LE(round.paused, kReadSlackMax);
  EXPECT_NEAR(Load(0), 200, 2);
}

TEST_F(SlackGateTest, ALoneReaderDoesNotSpendItsSlack) {
  for (int i = 0; i < 100; ++i) {
    const std::size_t before = rounds.size();
    Do(ReadGate::LocalWaiting{.slack = kReadSlackMax});
    ASSERT_EQ(rounds.size(), before + 1);
    RunFor(kRoundTrip + 10);
  }
}

TEST_F(SlackGateTest, TheReadWithTheLeastSlackDecides) {
  EXPECT_EQ(WaitUnderLoad(ReadGate::LocalWaiting{.slack = kReadSlackMax}), kReadSlackMax);
  EXPECT_EQ(WaitUnderLoad(ReadGate::LocalWaiting{.slack = 900}), 900);
  EXPECT_EQ(WaitUnderLoad(ReadGate::LocalWaiting{}), kGapMax);
}

TEST_F(SlackGateTest, LittleSlackHoldsNoReadThatArrivesAfterTheUsualGap) {
  WaitUnderLoad(ReadGate::LocalWaiting{});
  RunFor(kGapMax);
  Do(ReadGate::LocalWaiting{.slack = kGapMax - 1});
  EXPECT_EQ(rounds.back().sent_at, now);
}

TEST_F(SlackGateTest, ALaterHopAddsNoSlackOfItsOwn) {
  EXPECT_EQ(WaitUnderLoad(ReadGate::ChildRound{.child = 1, .child_id = 1}), kGapMax);
}

}  // namespace
}  // namespace coppice::replica
