#include "voter/leader/held_writes.h"

#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/replica/testing/leased_prefixes.h"

namespace coppice::voter {
namespace {

using replica::kEverySlot;
using replica::kSlotA;
using replica::kSlotB;

// A payload that starts with "a" touches prefix A, "b" B, and "r" (a revocation) `revoked_`.
class HeldWritesTest : public testing::Test {
 protected:
  node::WriteIntent& Add(std::string payload, int loop = 0) {
    input_.writes.push_back({loop, {}});
    input_.writes.back().intents.push_back({.token = ++token_, .payload = std::move(payload)});
    return input_.writes.back().intents.back();
  }
  // Fills the queue with writes of user 1 to prefix A, spread over that many connections.
  void Flood(std::size_t connections) {
    for (std::size_t i = 0; i < HeldWrites::kWritesMax; ++i) {
      node::WriteIntent& intent = Add("a1");
      intent.user = 1;
      intent.client = 1 + i % connections;
    }
    EXPECT_EQ(Filter(0), "");
  }
  // In a new turn.
  std::string Filter(replica::PrefixSet writable, std::uint64_t generation = 0) {
    held_.BeginTurn();
    return FilterAgain(writable, generation);
  }
  std::string FilterAgain(replica::PrefixSet writable, std::uint64_t generation = 0) {
    const auto classify = [this](std::string_view payload) -> replica::Footprint {
      if (payload[0] == 'r') return {revoked_};
      return {payload[0] == 'a' ? kSlotA : payload[0] == 'b' ? kSlotB : 0};
    };
    proposed_ = held_.Filter(now_, {writable, generation}, classify, input_).touches;
    return Take();
  }
  // What the log gets: "PAYLOAD@LOOP" for a write, with its refusal; a command has no loop.
  std::string Take() {
    const char* const refusals[] = {" ", ":busy ", ":not-leader "};
    const ProposalBatch input = std::exchange(input_, {});
    std::string text;
    for (const node::Log::Input::Writes& writes : input.writes) {
      for (const node::WriteIntent& intent : writes.intents) {
        text += intent.payload.substr(0, 2) + "@" + std::to_string(writes.loop) +
                refusals[static_cast<int>(writes.refusal)];
      }
    }
    for (const std::string& command : input.commands) text += command + " ";
    return text;
  }

  Time now_ = kSecond;
  std::uint64_t token_ = 0;
  replica::PrefixSet revoked_ = 0;
  replica::PrefixSet proposed_ = 0;
  ProposalBatch input_;
  metrics::Histogram waits_;
  HeldWrites held_;
};

TEST_F(HeldWritesTest, OtherWritesPassAndHeldOnesFollowInOrder) {
  held_.SetWaits(&waits_);
  Add("a1", 1);
  Add("x1");
  Add("b1");
  Add("a2");
  input_.commands = {"a3", "x2"};
  EXPECT_EQ(Filter(~kSlotA), "x1@0 b1@0 x2 ");
  EXPECT_EQ(proposed_, kSlotB);
  EXPECT_EQ(held_.awaited(), kSlotA);
  EXPECT_FALSE(held_.IsDue({~kSlotA}));
  EXPECT_TRUE(held_.IsDue({kEverySlot}));
  now_ += 100;
  Add("a4");
  EXPECT_EQ(Filter(kEverySlot), "a1@1 a2@0 a4@0 a3 ");
  EXPECT_EQ(proposed_, kSlotA);
  EXPECT_EQ(held_.awaited(), 0U);
  EXPECT_EQ(waits_.sum_us(), 300U);
}

TEST_F(HeldWritesTest, AWriteIsClassifiedAgainBeforeItIsProposed) {
  revoked_ = kSlotA;
  Add("r1");
  EXPECT_EQ(Filter(0), "");
  revoked_ = kSlotA | kSlotB;
  EXPECT_EQ(Filter(kSlotA), "");
  EXPECT_EQ(held_.awaited(), kSlotA | kSlotB);
  EXPECT_FALSE(held_.IsDue({kSlotA})) << "or the turn would never end";
  EXPECT_EQ(Filter(kEverySlot), "r1@0 ");
}

TEST_F(HeldWritesTest, ANewGenerationFreesAWriteThatTurnsOutToTouchNothing) {
  revoked_ = kEverySlot;
  Add("r1");
  Add("a1");
  EXPECT_EQ(Filter(0), "");
  revoked_ = 0;
  EXPECT_EQ(Filter(0, 1), "r1@0 ");
  EXPECT_EQ(held_.awaited(), kSlotA);
  EXPECT_FALSE(held_.IsDue({0, 1}));
}

TEST_F(HeldWritesTest, AFullQueueRefusesTheConnectionThatFilledIt) {
  Flood(1);
  node::WriteIntent& more = Add("a2");
  more.user = more.client = 1;
  Add("x1");
  EXPECT_EQ(Filter(0), "a2@0:busy x1@0 ");
  Add("a3").user = 1;
  EXPECT_EQ(Filter(0), "a1@0:busy ");
  EXPECT_EQ(held_.size(), HeldWrites::kWritesMax);
}

TEST_F(HeldWritesTest, ManyConnectionsTakeNothingFromOtherUsersAndPrefixes) {
  Flood(HeldWrites::kWritesMax);
  const std::size_t small = HeldWrites::kBytesMax / HeldWrites::kWritesMax;
  Add(std::string(2 * small, 'a')).user = 2;
  EXPECT_EQ(Filter(0), "a1@0:busy a1@0:busy ");
  Add(std::string(2 * small, 'b')).user = 1;
  EXPECT_EQ(Filter(0), "a1@0:busy a1@0:busy ");
  input_.commands = {"a2"};
  EXPECT_EQ(Filter(0), "a1@0:busy ");
  EXPECT_EQ(Filter(kSlotB), "bb@0 ");
}

TEST_F(HeldWritesTest, BytesAreLimitedToo) {
  Add(std::string(HeldWrites::kBytesMax / 2, 'a'));
  Add("a1" + std::string(HeldWrites::kBytesMax / 2 - 2, ' '));
  EXPECT_EQ(Filter(0), "");
  Add("b1");
  EXPECT_EQ(Filter(0), "a1@0:busy ");
}

TEST_F(HeldWritesTest, AFullQueueIsReleasedASliceInEachTurn) {
  Flood(1);
  for (std::size_t left = HeldWrites::kWritesMax; left > 0; left -= HeldWrites::kTurnWrites) {
    ASSERT_EQ(held_.size(), left);
    ASSERT_TRUE(held_.IsDue({kEverySlot}));
    ASSERT_EQ(held_.awaited(), kSlotA) << "or a new lease would stop the rest";
    Filter(kEverySlot);
    ASSERT_TRUE(held_.TurnIsOver());
    Add("x1");
    ASSERT_EQ(FilterAgain(kEverySlot), "x1@0 ");
  }
  EXPECT_TRUE(held_.empty());
}

TEST_F(HeldWritesTest, AGateThatOpensAfterTheTurnsSliceIsNotMissed) {
  Add(std::string(HeldWrites::kTurnBytes, 'a'));
  Add("b1");
  EXPECT_EQ(Filter(0), "");
  EXPECT_EQ(Filter(kSlotA), "aa@0 ");
  EXPECT_EQ(FilterAgain(kEverySlot), "");
  EXPECT_TRUE(held_.IsDue({kEverySlot}));
  EXPECT_EQ(Filter(kEverySlot), "b1@0 ");
}

TEST_F(HeldWritesTest, LargeWritesAreReleasedAsEarlierOnesAreApplied) {
  Add(std::string(HeldWrites::kReleasedBytes, 'a'));
  Add("a1");
  EXPECT_EQ(Filter(0), "");
  EXPECT_EQ(Filter(kEverySlot), "aa@0 ");
  held_.Progress(Index(7), Index(6));
  EXPECT_FALSE(held_.IsDue({kEverySlot}));
  EXPECT_EQ(Filter(kEverySlot), "");
  held_.Progress(Index(9), Index(7));
  EXPECT_TRUE(held_.IsDue({kEverySlot}));
  EXPECT_EQ(Filter(kEverySlot), "a1@0 ");
}

TEST_F(HeldWritesTest, WithdrawnAndExpiredWritesAreNotProposed) {
  const std::vector<std::uint64_t> tokens = {Add("b1").token, Add("a1", 1).token, 99};
  Add("a2").deadline = now_ + kSecond;
  EXPECT_EQ(Filter(0), "");
  held_.Withdraw(0, tokens);
  EXPECT_EQ(held_.awaited(), kSlotA);
  now_ += kSecond;
  EXPECT_EQ(Filter(kEverySlot), "a1@1 ");
  EXPECT_TRUE(held_.empty());
}

TEST_F(HeldWritesTest, EachLoopIsToldOnceWhichOfItsWritesWait) {
  Add("x1", 1);
  Add("a1");
  const std::uint64_t token = Add("a2", 1).token;
  std::vector<node::WriteOutcome> notices;
  for (const std::uint64_t generation : {0U, 1U}) {
    Filter(0, generation);
    held_.TakeNotices(1, notices);
  }
  ASSERT_EQ(notices.size(), 1U);
  EXPECT_EQ(notices[0].token, token);
  EXPECT_EQ(notices[0].kind, node::WriteOutcome::Kind::kHeld);
}

TEST_F(HeldWritesTest, TheEndOfATermRefusesHeldWritesAndDropsHeldCommands) {
  Add("a1", 1);
  input_.commands = {"a2"};
  EXPECT_EQ(Filter(0), "");
  held_.Refuse(input_);
  EXPECT_EQ(Take(), "a1@1:not-leader ");
  EXPECT_TRUE(held_.empty());
  EXPECT_EQ(held_.awaited(), 0U);
}

}  // namespace
}  // namespace coppice::voter
