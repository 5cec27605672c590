#include "voter/reopen_turn.h"

#include <gtest/gtest.h>

#include <map>
#include <vector>

namespace coppice::voter {
namespace {

// A voter that wants to reopen once. It drains for two seconds, and then loads for `load_time`.
struct Reopener {
  NodeId id;
  Time wants_at = 0;
  Micros load_time = 10 * kSecond;
  Time granted_at = kNever;
  ReopenTurn turn{id, kSecond};
  std::multimap<Time, ReopenTurn::Heard> inbox{};

  Time closes_at() const { return granted_at == kNever ? kNever : granted_at + 2 * kSecond; }
  Time opens_at() const { return granted_at == kNever ? kNever : closes_at() + load_time; }

  void Step(Time now, Reopener& other, Micros delay) {
    std::vector<ReopenTurn::Heard> heard;
    for (; !inbox.empty() && inbox.begin()->first <= now; inbox.erase(inbox.begin())) {
      heard.push_back(inbox.begin()->second);
    }
    if (now >= closes_at() && now < opens_at()) return;
    if (turn.Step(now, now >= wants_at && now < closes_at(), heard)) {
      other.inbox.insert({now + delay, {id, true}});
    }
    if (now % kSecond == 0) other.inbox.insert({now + delay, {id, false}});
    if (turn.granted() && granted_at == kNever) granted_at = now;
  }
};

void RunReopeners(Reopener& a, Reopener& b, Micros delay, Time until) {
  for (Time now = 0; now < until; now += 10 * kMillisecond) {
    a.Step(now, b, delay);
    b.Step(now, a, delay);
  }
}

TEST(ReopenTurn, AVoterWithoutARivalWaitsForOneElectionTimeout) {
  Reopener a{NodeId(2)};
  Reopener b{NodeId(1), kNever};
  RunReopeners(a, b, 0, 5 * kSecond);
  EXPECT_EQ(a.granted_at, kSecond);
  EXPECT_EQ(b.granted_at, kNever);
}

TEST(ReopenTurn, TwoVotersTakeTurnsWheneverTheyBegin) {
  for (const Micros delay : {Micros{0}, 50 * kMillisecond, 400 * kMillisecond}) {
    for (Time second = 0; second < 10 * kSecond; second += 70 * kMillisecond) {
      Reopener a{NodeId(1), 4 * kSecond};
      Reopener b{NodeId(2), second};
      RunReopeners(a, b, delay, 40 * kSecond);
      ASSERT_NE(a.granted_at, kNever) << second;
      ASSERT_NE(b.granted_at, kNever) << second;
      ASSERT_TRUE(a.opens_at() < b.granted_at || b.opens_at() < a.granted_at) << second;
    }
  }
}

TEST(ReopenTurn, TheClaimOfAVoterThatHasDiedEnds) {
  Reopener dead{NodeId(2), 0, 1000 * kSecond};
  Reopener other{NodeId(1), 5 * kSecond};
  RunReopeners(dead, other, 0, 2 * ReopenTurn::kPatience);
  EXPECT_GE(other.granted_at, dead.closes_at() + ReopenTurn::kPatience);
  EXPECT_LE(other.granted_at, dead.closes_at() + ReopenTurn::kPatience + 2 * kSecond);
}

}  // namespace
}  // namespace coppice::voter
