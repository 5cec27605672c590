#include "common/mvcc/snapshots.h"

#include <gtest/gtest.h>

#include <string>
#include <thread>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

class Staging : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kValueBudget = 100'000;

  Staging() {
    for (int i = 0; i < 100; ++i) ahead_.Put("k" + std::to_string(i), value_);
    store_.Follow(ahead_);
  }
  Snapshots& snapshots() { return store_.store().snapshots(); }
  std::unique_ptr<KvEngine> Rows() { return ahead_.place().Snapshot(*ahead_.store().engine()); }
  // Applies the command to `ahead_` too.
  Status ApplyTo(Store& staged, Command command) {
    const EntryPtr entry = Entry::Make(Term(1), ahead_.View().applied + 1, RecordKind::kCommand,
                                       EncodeCommand(command));
    ahead_.Apply(std::move(command));
    ApplyOutput out;
    return staged.Apply({.entries = std::span(&entry, 1)}, out);
  }
  static std::uint32_t HashOf(testing::Harness& h) {
    HistoryHash hash;
    EXPECT_EQ(h.store().HashKv({}, nullptr, hash), Error::kNone);
    return hash.hash;
  }

  const std::string value_ = std::string(1000, 'v');
  testing::Harness ahead_{std::make_unique<testing::MemoryPlace>()};
  testing::Harness store_{std::make_unique<testing::MemoryPlace>(),
                          {.values = {.bytes = kValueBudget}, .compaction_hashes = 4}};
};

TEST_F(Staging, EntriesAppliedOnAnotherThreadAreInstalled) {
  std::unique_ptr<Generation> next;
  std::thread([&] {
    auto staged = snapshots().Stage(snapshots().Prepare(Rows()).value());
    for (int i = 0; i < 300; ++i) {
      EXPECT_TRUE(ApplyTo(*staged, testing::MakePut("k" + std::to_string(i), value_)).ok());
    }
    EXPECT_TRUE(ApplyTo(*staged, CompactOp{300}).ok());
    EXPECT_FALSE(staged->upkeep().HasUnhashedCompactions());
    EXPECT_GT(staged->RingFirst(), 300);
    while (staged->upkeep().TrimValues()) {
    }
    EXPECT_LE(staged->Values().bytes, kValueBudget / 4);
    next = snapshots().Unstage(std::move(staged));
  }).join();
  EXPECT_EQ(store_.store().KeyCount(), 100U);
  EXPECT_EQ(snapshots().TakeRetired(), nullptr);

  ASSERT_TRUE(store_.Install(ahead_, std::move(next)).ok());
  EXPECT_EQ(HashOf(store_), HashOf(ahead_));
  EXPECT_EQ(store_.store().upkeep().flushed(), Index(100));
  store_.CollectAll();
  EXPECT_TRUE(store_.store().upkeep().Erased());
  for (int i = 0; i < 300; ++i) store_.Put("k", value_);
  EXPECT_EQ(store_.store().RingFirst(), 402) << "the ring has its full size again";
}

TEST_F(Staging, AStagedStoreStopsAtTheMemoryThatIsLeft) {
  StoreOptions options;
  options.memory.store_bytes = 200'000;
  testing::Harness small(std::make_unique<testing::MemoryPlace>(), options);
  small.Put(std::string(50'000, 'k'), "");
  const auto staged = small.store().snapshots().Stage(small.Prepare(ahead_).value());
  Status status;
  for (int i = 0; i < 1000 && status.ok(); ++i) {
    status = ApplyTo(*staged, testing::MakePut(value_ + std::to_string(i), ""));
  }
  EXPECT_EQ(status.code(), StatusCode::kResourceExhausted);
  EXPECT_LT(staged->Memory().index, 150'000U);
}

TEST_F(Staging, PrepareReportsProgressAndCanBeCanceled) {
  LoadProgress progress;
  EXPECT_TRUE(snapshots().Prepare(Rows(), &progress).ok());
  EXPECT_EQ(progress.bytes, ahead_.store().HistoryBytes());
  LoadProgress canceled;
  canceled.canceled = true;
  EXPECT_EQ(snapshots().Prepare(Rows(), &canceled).status().code(), StatusCode::kCancelled);
}

}  // namespace
}  // namespace coppice::mvcc
