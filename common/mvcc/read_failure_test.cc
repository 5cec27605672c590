// Rows that the engine cannot read: who asks gets an error, nobody a wrong answer.

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/mvcc/testing/harness.h"

namespace coppice::mvcc {
namespace {

using testing::All;
using testing::Get;
using testing::Harness;
using testing::MakePut;

// An engine in memory whose rows cannot be read while `failure` says why. What an index is made of
// at the start can.
class Unreadable final : public KvEngine {
 public:
  explicit Unreadable(const Status& failure) : failure_(failure) {}
  Status Apply(std::span<const Write> batch) override { return rows_.Apply(batch); }
  bool Stalled() const override { return false; }
  Status Get(Family family, std::string_view key, std::string& value) const override {
    if (family == Family::kRev && !failure_.ok()) return failure_;
    return rows_.Get(family, key, value);
  }
  Status Scan(Family family, std::string_view begin, std::string_view end,
              const std::function<bool(std::string_view, std::string_view)>& visit) const override {
    return rows_.Scan(family, begin, end, visit);
  }
  std::unique_ptr<KvSnapshot> TakeSnapshot() const override {
    class Rows final : public KvSnapshot {
     public:
      explicit Rows(const Status& failure) : failure_(failure) {}
      Status Scan(KvEngine::Family, std::string_view, std::string_view,
                  const std::function<bool(std::string_view, std::string_view)>&) const override {
        return failure_;
      }

     private:
      const Status failure_;
    };
    return std::make_unique<Rows>(failure_);
  }
  Status Flush() override { return rows_.Flush(); }
  Status Defragment() override { return rows_.Defragment(); }
  void StopCompacting() override {}
  std::uint64_t DiskBytes() const override { return 0; }

 private:
  const Status& failure_;
  MemoryEngine rows_{std::make_shared<MemoryDisk>()};
};

class UnreadablePlace final : public testing::Place {
 public:
  explicit UnreadablePlace(const Status& failure) : failure_(failure) {}
  std::unique_ptr<KvEngine> Open() override { return std::make_unique<Unreadable>(failure_); }
  void Crash() override {}

 private:
  const Status& failure_;
};

class ReadFailureTest : public ::testing::Test {
 protected:
  ReadFailureTest() {
    h_.Put("a", "old");
    h_.Put("b", "old");
    h_.Put("a", "new");
    h_.Put("b", "new");
  }
  void Fail(StatusCode code) { failure_ = MakeStatus(code, "as the test says"); }

  Status failure_;
  Harness h_{std::make_unique<UnreadablePlace>(failure_)};
};

TEST_F(ReadFailureTest, AReadOfThePastSaysSoAndTheNewestIsServed) {
  Fail(StatusCode::kResourceExhausted);
  h_.Range(Get("a", 2), Error::kUnreadable);
  h_.Range({.range = All(), .revision = 3}, Error::kUnreadable);
  h_.Range({.range = All(), .revision = 3, .sort_order = SortOrder::kDescend}, Error::kUnreadable);
  EXPECT_EQ(h_.Read(Get("a")).at(0).value, "new");
  failure_ = OkStatus();
  EXPECT_EQ(h_.Read(Get("a", 2)).at(0).value, "old");
}

TEST_F(ReadFailureTest, DamageIsNamed) {
  Fail(StatusCode::kNotFound);
  h_.Range(Get("a", 2), Error::kDamaged);
  Fail(StatusCode::kDataLoss);
  h_.Range(Get("a", 2), Error::kDamaged);
}

TEST_F(ReadFailureTest, ATransactionAHashAndAWatchSaySoToo) {
  Fail(StatusCode::kInternal);
  TxnOp txn;
  txn.success.emplace_back(Get("a", 2));
  TxnResult result;
  EXPECT_EQ(h_.store().ReadTxn(0, h_.View(), txn, result), Error::kUnreadable);
  h_.store().Quiesce(0, true);
  HistoryHash hash;
  EXPECT_EQ(h_.store().HashKv({}, nullptr, hash), Error::kUnreadable);
  std::vector<EventBatchPtr> batches;
  Revision next = 0;
  EXPECT_EQ(h_.store().ScanHistory(4, 5, 10, true, batches, next), Error::kUnreadable);
  EXPECT_TRUE(batches.empty());
  EXPECT_EQ(h_.store().ScanHistory(4, 5, 10, false, batches, next), Error::kNone);
}

// What the log says is applied as a whole or not at all.
TEST_F(ReadFailureTest, ACommandThatNeedsTheRowIsNotAppliedUntilItCanBeRead) {
  TxnOp txn;
  txn.success.emplace_back(Get("a", 2));
  txn.success.emplace_back(PutOp{.key = "c", .value = "new"});
  const std::vector<EntryPtr> entries = {Entry::Make(
      Term(1), h_.View().applied + 1, RecordKind::kCommand, EncodeCommand(std::move(txn)))};
  h_.store().Quiesce(0, true);
  ApplyOutput out;
  // Nothing of what was written is in doubt: it is tried again, whatever the disk says.
  for (const StatusCode code :
       {StatusCode::kResourceExhausted, StatusCode::kInternal, StatusCode::kDataLoss}) {
    Fail(code);
    EXPECT_EQ(h_.store().Apply({.entries = entries}, out).code(), StatusCode::kResourceExhausted);
  }
  EXPECT_TRUE(out.results.empty());
  EXPECT_TRUE(h_.Read(Get("c")).empty());
  failure_ = OkStatus();
  ASSERT_TRUE(h_.store().Apply({.entries = entries}, out).ok());
  EXPECT_EQ(h_.Read(Get("c")).at(0).value, "new");
}

}  // namespace
}  // namespace coppice::mvcc
