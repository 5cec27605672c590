#include "common/replica/watch/quiet_proofs.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>

#include "common/replica/testing/test_sink.h"
#include "common/replica/watch/watch_hub.h"

namespace coppice::replica {
namespace {

// A hub whose ranges have all changed at each revision through `changed_`.
class QuietProofsTest : public testing::Test {
 protected:
  static constexpr Revision kCompacted = 5000;
  static constexpr int kProofsPerStep = 4;

  // Like a store that gives up early, it names the first change and not the last.
  Revision Prove(Revision from, Revision through) {
    ++proofs_;
    if (store_lags_) return through;
    return from <= changed_ ? from : 0;
  }
  TestSink& Open(const std::string& prefix, Revision start) {
    TestSink& sink = sinks_.emplace_back();
    sink.watcher = hub_.Prepare(
        {.range = mvcc::KeyRange::FromWire(prefix + "/", prefix + "0"), .start = start}, sink);
    EXPECT_TRUE(hub_.TryOpen(*sink.watcher));
    return sink;
  }
  void Settle() {
    while (hub_.proving()) {
      const int before = proofs_;
      hub_.Continue();
      ASSERT_LE(proofs_ - before, kProofsPerStep + 1);
    }
  }
  std::ptrdiff_t Canceled() const { return std::ranges::count_if(sinks_, &TestSink::canceled); }

  Revision changed_ = 0;
  bool store_lags_ = false;
  int proofs_ = 0;
  std::deque<TestSink> sinks_;
  WatchHub hub_{{.proof_work = kProofsPerStep * QuietProofs::kProofWork,
                 .last_change = [this](const mvcc::KeyRange&, Revision from,
                                       Revision through) { return Prove(from, through); }},
                10,
                0};
};

TEST_F(QuietProofsTest, TheWatchersOfARangeShareOneProofAfterASnapshot) {
  for (int i = 0; i < 2000; ++i) Open("a", 0);
  changed_ = 100;
  hub_.OnView(kCompacted, kCompacted);
  ASSERT_TRUE(hub_.PollHistory().has_value());
  hub_.OnHistory({.error = mvcc::Error::kCompacted});
  EXPECT_LT(Canceled(), 2000) << "the rest are for later steps";
  Settle();
  EXPECT_EQ(Canceled(), 2000);
  EXPECT_EQ(proofs_, 1);
}

TEST_F(QuietProofsTest, AProofOutlivesTheWatcherThatItCanceled) {
  changed_ = 100;
  hub_.OnView(kCompacted, kCompacted);
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(Open("a", 50).canceled);
  EXPECT_EQ(proofs_, 1);
}

TEST_F(QuietProofsTest, ThousandsOfStartsTakeFewProofsInEitherOrder) {
  changed_ = 1234;
  hub_.OnView(kCompacted, kCompacted);
  for (Revision start = 2; start < kCompacted; ++start) {
    const TestSink& rising = Open("a", start);
    const TestSink& falling = Open("b", kCompacted + 1 - start);
    Settle();
    ASSERT_EQ(rising.canceled, start <= changed_);
    ASSERT_EQ(falling.canceled, kCompacted + 1 - start <= changed_);
  }
  EXPECT_LE(proofs_, 2 * 2 * 13);
}

TEST_F(QuietProofsTest, DistinctRangesWaitForTheirTurnAndGetNoHistoryMeanwhile) {
  hub_.OnView(kCompacted, kCompacted);
  for (int i = 0; i < 100; ++i) Open(std::to_string(i), 50);
  EXPECT_EQ(proofs_, kProofsPerStep);
  EXPECT_EQ(hub_.CompleteAll(sinks_.back()), 0);
  hub_.Close(*sinks_.back().watcher);
  const std::optional<NeedHistory> need = hub_.PollHistory();
  ASSERT_TRUE(need.has_value());
  EXPECT_EQ(need->from, kCompacted);
  Settle();
  EXPECT_EQ(proofs_, 99);
  EXPECT_EQ(Canceled(), 0);
  EXPECT_EQ(hub_.behind(), 99U);
}

TEST_F(QuietProofsTest, AWatcherWithAFullSinkIsProvenOnceThatDrains) {
  changed_ = 100;
  hub_.OnView(kCompacted, kCompacted);
  for (int i = 0; i < kProofsPerStep; ++i) Open(std::to_string(i), 50);
  TestSink& full = sinks_.emplace_back();
  full.writable = false;
  full.watcher = hub_.Prepare({.range = mvcc::KeyRange::FromWire("a", "b"), .start = 50}, full);
  ASSERT_TRUE(hub_.TryOpen(*full.watcher));
  full.writable = true;
  hub_.Drained(full);
  EXPECT_FALSE(hub_.PollHistory().has_value());
  Settle();
  EXPECT_EQ(full.compact_revision, kCompacted);
}

TEST_F(QuietProofsTest, ALaterCompactionNeedsANewProof) {
  hub_.OnView(kCompacted, 100);
  EXPECT_FALSE(Open("a", 50).canceled);
  changed_ = 200;
  hub_.OnView(kCompacted, kCompacted);
  EXPECT_TRUE(Open("a", 50).canceled);
}

TEST_F(QuietProofsTest, TheDoubtOfAStoreThatLagsIsNotRemembered) {
  store_lags_ = true;
  hub_.OnView(10, kCompacted);
  EXPECT_TRUE(Open("a", 50).canceled);
  store_lags_ = false;
  hub_.OnView(kCompacted, kCompacted);
  EXPECT_FALSE(Open("a", 50).canceled);
}

}  // namespace
}  // namespace coppice::replica
