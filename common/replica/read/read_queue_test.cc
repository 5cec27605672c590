#include "common/replica/read/read_queue.h"

#include <gtest/gtest.h>

#include <array>
#include <utility>
#include <vector>

namespace coppice::replica {
namespace {

constexpr Time kNow = 100 * kSecond;
constexpr std::uint64_t kCluster = 42;

ReadNode Linearizable() {
  return {};
}
ReadNode Serializable() {
  ReadNode node;
  node.consistency.mode = ReadMode::kSerializable;
  return node;
}
ReadNode Bounded(Micros staleness) {
  ReadNode node;
  node.consistency.mode = ReadMode::kBounded;
  node.consistency.max_staleness = staleness;
  return node;
}

struct QueueFixture {
  auto Collect() {
    return [this](ReadNode& node, ReadVerdict verdict) { got.emplace_back(&node, verdict); };
  }
  ReadQueue queue{kCluster};
  std::vector<std::pair<ReadNode*, ReadVerdict>> got;
};

TEST(ReadQueue, LinearizableWaitsForItsOwnRound) {
  QueueFixture f;
  ReadNode a = Linearizable();
  ReadNode b = Linearizable();
  EXPECT_EQ(f.queue.Admit(kNow, {5, kNow}, a), ReadVerdict::kQueued);
  EXPECT_EQ(f.queue.Close(kNow), 0);
  EXPECT_EQ(f.queue.Admit(kNow, {5, kNow}, b), ReadVerdict::kQueued);
  f.queue.OnView(kNow, {6, kNow + 1}, f.Collect());
  EXPECT_TRUE(f.got.empty());
  f.queue.Done(0, {6, kNow}, f.Collect());
  ASSERT_EQ(f.got.size(), 1U);
  EXPECT_EQ(f.got[0], std::make_pair(&a, ReadVerdict::kServe));
  EXPECT_TRUE(b.queued());
  f.queue.Remove(b);
}

TEST(ReadQueue, FurtherSlotsArePacedAndTheirReadsExpire) {
  QueueFixture f;
  std::array<ReadNode, ReadQueue::kSlots + 1> nodes;
  Time now = kNow;
  int slot = 0;
  for (ReadNode& node : nodes) {
    node.deadline = kNow + 60 * kSecond;
    f.queue.Admit(now, {5, kNow}, node);
    if (slot == ReadQueue::kSlots) break;
    EXPECT_EQ(f.queue.CloseDue() >= now + 50 * kMillisecond, slot >= 2);
    now = std::max(now, f.queue.CloseDue());
    EXPECT_EQ(f.queue.Close(now), slot++);
  }
  EXPECT_EQ(f.queue.CloseDue(), kNever);
  f.queue.Expire(f.queue.NextDeadline(), f.Collect());
  EXPECT_EQ(f.got.size(), nodes.size());
  EXPECT_TRUE(f.queue.empty());
}

TEST(ReadQueue, TwoSlotsAtMostAreClosedAtOnce) {
  QueueFixture f;
  std::array<ReadNode, 3> nodes;
  for (int i = 0; i < 3; ++i) {
    f.queue.Admit(kNow, {5, kNow}, nodes[static_cast<std::size_t>(i)]);
    EXPECT_EQ(f.queue.Close(kNow), i < 2 ? i : -1);
  }
  f.queue.Done(1, {5, kNow}, f.Collect());
  EXPECT_EQ(f.got.at(0).first, &nodes[1]);
  EXPECT_EQ(f.queue.Close(kNow), 1);
  f.queue.Done(0, {5, kNow}, f.Collect());
  f.queue.Done(1, {5, kNow}, f.Collect());
  EXPECT_TRUE(f.queue.empty());
}

TEST(ReadQueue, SerializableIsServedAtOnceOnceAFirstRoundIsDone) {
  QueueFixture f;
  ReadNode a = Serializable();
  EXPECT_EQ(f.queue.Admit(kNow, {5, 0}, a), ReadVerdict::kQueued);
  f.queue.OnView(kNow, {5, kNow - 1}, f.Collect());
  EXPECT_EQ(f.got.size(), 1U);
  EXPECT_EQ(f.queue.Admit(kNow, {5, kNow - kSecond}, a), ReadVerdict::kServe);
}

TEST(ReadQueue, BeforeItsFirstRoundANodeWithStateServesOnlySerializableReads) {
  QueueFixture f;
  const ViewFacts restarted{.revision = 5, .fresh_as_of = 0, .has_state = true};
  ReadNode serializable = Serializable();
  EXPECT_EQ(f.queue.Admit(kNow, restarted, serializable), ReadVerdict::kServe);
  ReadNode bounded = Bounded(2 * kNow);
  EXPECT_EQ(f.queue.Admit(kNow, restarted, bounded), ReadVerdict::kQueued);
  serializable.consistency.min_revision = 6;
  EXPECT_EQ(f.queue.Admit(kNow, restarted, serializable), ReadVerdict::kQueued);
}

TEST(ReadQueue, BoundedIsServedWithinItsBoundElseJoinsTheNextRound) {
  QueueFixture f;
  ReadNode a = Bounded(100);
  EXPECT_EQ(f.queue.Admit(kNow, {5, kNow - 100}, a), ReadVerdict::kServe);
  EXPECT_EQ(f.queue.Admit(kNow, {5, kNow - 101}, a), ReadVerdict::kQueued);
  f.queue.OnView(kNow + 10, {5, kNow - 91}, f.Collect());
  EXPECT_TRUE(f.got.empty());
  f.queue.OnView(kNow + 10, {5, kNow - 90}, f.Collect());
  EXPECT_EQ(f.got.size(), 1U);
}

TEST(ReadQueue, MinRevisionWaitsAndIsAFutureRevisionAfterARoundThatDoesNotReachIt) {
  for (const ReadMode mode :
       {ReadMode::kLinearizable, ReadMode::kBounded, ReadMode::kSerializable}) {
    QueueFixture f;
    ReadNode a;
    a.consistency.mode = mode;
    a.consistency.min_revision = 9;
    EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, a), ReadVerdict::kQueued);
    EXPECT_EQ(f.queue.Close(kNow), 0);
    f.queue.Done(0, {8, kNow}, f.Collect());
    ASSERT_EQ(f.got.size(), 1U);
    EXPECT_EQ(f.got[0].second, ReadVerdict::kFutureRevision);
    EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, a), ReadVerdict::kQueued);
    EXPECT_EQ(f.queue.Close(kNow), 0);
    f.queue.Done(0, {9, kNow}, f.Collect());
    EXPECT_EQ(f.got.at(1).second, ReadVerdict::kServe);
  }
}

TEST(ReadQueue, MinRevisionAloneIsServedAsSoonAsAViewHasIt) {
  QueueFixture f;
  ReadNode a;
  a.consistency.mode = ReadMode::kBounded;
  a.consistency.min_revision = 9;
  f.queue.Admit(kNow, {8, kNow}, a);
  f.queue.Close(kNow);
  f.queue.OnView(kNow, {9, kNow}, f.Collect());
  EXPECT_EQ(f.got.size(), 1U);
  f.queue.Done(0, {9, kNow}, f.Collect());
  EXPECT_EQ(f.got.size(), 1U) << "exactly once";
}

TEST(ReadQueue, AnExplicitRevisionAheadOfWhatIsAppliedGetsOneRound) {
  QueueFixture f;
  ReadNode a = Bounded(kSecond);
  a.revision = 9;
  EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, a), ReadVerdict::kQueued);
  f.queue.Close(kNow);
  f.queue.Done(0, {8, kNow}, f.Collect());
  EXPECT_EQ(f.got.at(0).second, ReadVerdict::kServe) << "the store says: future revision";
}

TEST(ReadQueue, ASerializableReadWaitsForItsRevisionWhileThereIsALeader) {
  const ViewFacts behind{.revision = 8, .has_state = true, .has_leader = true};
  const ViewFacts caught_up{.revision = 9, .has_state = true, .has_leader = true};
  const ViewFacts leaderless{.revision = 8, .has_state = true};
  QueueFixture f;
  ReadNode a = Serializable();
  a.revision = 9;
  for (const ViewFacts& view : {caught_up, leaderless}) {
    EXPECT_EQ(f.queue.Admit(kNow, view, a), ReadVerdict::kServe);
    ASSERT_EQ(f.queue.Admit(kNow, behind, a), ReadVerdict::kQueued);
    f.queue.OnView(kNow, behind, f.Collect());
    EXPECT_TRUE(a.queued());
    f.queue.OnView(kNow, view, f.Collect());
    ASSERT_FALSE(a.queued());
  }
  ASSERT_EQ(f.queue.Admit(kNow, behind, a), ReadVerdict::kQueued);
  f.queue.Done(f.queue.Close(kNow), behind, f.Collect());
  EXPECT_EQ(f.got, std::vector(3, std::make_pair(&a, ReadVerdict::kServe)));
}

TEST(ReadQueue, AnotherClustersSessionIsRefused) {
  QueueFixture f;
  ReadNode a = Serializable();
  a.consistency.session_cluster = kCluster + 1;
  EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, a), ReadVerdict::kOtherCluster);
  a.consistency.session_cluster = kCluster;
  EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, a), ReadVerdict::kServe);
}

TEST(ReadQueue, DeadlinesExpireOnAGridInWhateverListTheReadIs) {
  QueueFixture f;
  std::array<ReadNode, 3> nodes;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    nodes[i].deadline = kNow + 5 * kMillisecond + static_cast<Time>(i);
    f.queue.Admit(kNow, {8, kNow}, nodes[i]);
    if (i < 2) f.queue.Close(kNow);
  }
  EXPECT_EQ(f.queue.NextDeadline(), kNow + 10 * kMillisecond);
  f.queue.Expire(kNow + 9 * kMillisecond, f.Collect());
  EXPECT_TRUE(f.got.empty());
  f.queue.Expire(kNow + 10 * kMillisecond, f.Collect());
  EXPECT_EQ(f.got.size(), 3U);
  EXPECT_EQ(f.queue.NextDeadline(), kNever);
  ReadNode late;
  late.deadline = kNow;
  EXPECT_EQ(f.queue.Admit(kNow, {8, kNow}, late), ReadVerdict::kExpired);
}

TEST(ReadQueue, ARemovedReadIsNotAnswered) {
  QueueFixture f;
  ReadNode a = Linearizable();
  ReadNode b = Linearizable();
  f.queue.Admit(kNow, {8, kNow}, a);
  f.queue.Admit(kNow, {8, kNow}, b);
  f.queue.Close(kNow);
  f.queue.Remove(a);
  f.queue.Done(0, {8, kNow}, f.Collect());
  ASSERT_EQ(f.got.size(), 1U);
  EXPECT_EQ(f.got[0].first, &b);
}

TEST(ReadQueue, ACallbackMayAdmitAndRemoveOthers) {
  QueueFixture f;
  ReadNode a;
  ReadNode b;
  ReadNode c;
  f.queue.Admit(kNow, {8, kNow}, a);
  f.queue.Admit(kNow, {8, kNow}, b);
  f.queue.Close(kNow);
  int calls = 0;
  f.queue.Done(0, {8, kNow}, [&](ReadNode& node, ReadVerdict) {
    ++calls;
    EXPECT_EQ(&node, &a);
    f.queue.Remove(b);
    f.queue.Admit(kNow, {8, kNow}, c);
  });
  EXPECT_EQ(calls, 1);
  EXPECT_TRUE(c.queued());
  f.queue.Remove(c);
}

}  // namespace
}  // namespace coppice::replica
