#include "common/mvcc/write_behind_engine.h"

#include <gtest/gtest.h>

#include <atomic>
#include <random>
#include <thread>

#include "common/mvcc/memory_engine.h"

namespace coppice::mvcc {
namespace {

class WriteBehindTest : public ::testing::Test {
 protected:
  using enum KvEngine::Family;
  using Rows = std::vector<std::pair<std::string, std::string>>;

  template <typename Source>
  static Rows RowsOf(const Source& source, KvEngine::Family family) {
    Rows rows;
    const auto add = [&rows](auto key, auto value) {
      rows.emplace_back(key, value);
      return true;
    };
    EXPECT_TRUE(source.Scan(family, "", "", add).ok());
    return rows;
  }
  Status Enqueue(int row, std::size_t bytes = 1) {
    WriteBehindEngine::Batch batch = {{kRev, std::to_string(row), std::string(bytes, 'v')}};
    return engine_.Enqueue(batch);
  }
  std::size_t Inserted() const { return RowsOf(MemoryEngine(disk_), kRev).size(); }
  void Fail(StatusCode code) { disk_->SetFailure(MakeStatus(code, "as the test says")); }

  std::shared_ptr<MemoryDisk> disk_ = std::make_shared<MemoryDisk>();
  WriteBehindEngine engine_{std::make_unique<MemoryEngine>(disk_)};
};

TEST_F(WriteBehindTest, TheWriterInsertsWhatExceedsEitherBound) {
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(Enqueue(i).ok());
  EXPECT_EQ(Inserted(), 20 - WriteBehindEngine::kBatchesMax);
  for (int i = 20; i < 22; ++i) ASSERT_TRUE(Enqueue(i, WriteBehindEngine::kBytesMax / 2).ok());
  EXPECT_EQ(Inserted(), 21);
  ASSERT_TRUE(Enqueue(22, WriteBehindEngine::kBytesMax).ok());
  EXPECT_EQ(Inserted(), 23);
}

TEST_F(WriteBehindTest, AFlushSucceedsOnlyWithTheQueuedRows) {
  ASSERT_TRUE(Enqueue(1).ok());
  Fail(StatusCode::kUnavailable);
  EXPECT_FALSE(engine_.Flush().ok());
  EXPECT_EQ(Enqueue(2).code(), StatusCode::kUnavailable);
  disk_->SetFailure(OkStatus());
  ASSERT_TRUE(engine_.Flush().ok());
  disk_->Crash();
  EXPECT_EQ(Inserted(), 1);
}

TEST_F(WriteBehindTest, ADiskInDoubtIsReportedEvenIfItWorksAgain) {
  ASSERT_TRUE(Enqueue(1).ok());
  Fail(StatusCode::kInternal);
  EXPECT_FALSE(engine_.Drain().ok());
  disk_->SetFailure(OkStatus());
  EXPECT_EQ(Enqueue(2).code(), StatusCode::kInternal);
  EXPECT_EQ(engine_.Flush().code(), StatusCode::kInternal);
}

TEST_F(WriteBehindTest, ReadsSeeExactlyTheAcceptedBatchesThroughStalls) {
  std::mt19937 random(1);
  MemoryEngine model;
  for (int step = 0; step < 600; ++step) {
    if (random() % 4 == 0) Fail(random() % 2 == 0 ? StatusCode::kUnavailable : StatusCode::kOk);
    const std::string name = std::to_string(step);
    const WriteBehindEngine::Batch batch = {
        {kRev, name, name}, {kMeta, std::to_string(random() % 3), name, random() % 3 == 0}};
    WriteBehindEngine::Batch copy = batch;
    if ((random() % 8 == 0 ? engine_.Apply(copy) : engine_.Enqueue(copy)).ok()) {
      ASSERT_TRUE(model.Apply(batch).ok());
    }
    const KvEngine::Write& row = batch[random() % 2];
    const auto get = [&row](const KvEngine& engine) {
      std::string value;
      return engine.Get(row.family, row.key, value).ok() ? value : "none";
    };
    const auto read = random() % 6;
    if (read == 0) {
      ASSERT_EQ(get(engine_), get(model)) << step;
    } else if (read == 1) {
      ASSERT_EQ(RowsOf(engine_, row.family), RowsOf(model, row.family)) << step;
    } else if (read == 2) {
      ASSERT_EQ(RowsOf(*engine_.TakeSnapshot(), row.family), RowsOf(model, row.family)) << step;
    }
  }
}

TEST_F(WriteBehindTest, ARowIsReadableWhileAnotherThreadInsertsIt) {
  constexpr int kRows = 3000;
  ASSERT_TRUE(Enqueue(1).ok());
  std::atomic<int> last = 1;
  std::thread inserter([&] {
    for (; last < kRows; std::this_thread::yield()) EXPECT_TRUE(engine_.Drain().ok());
  });
  std::thread reader([&] {
    for (std::string value; last < kRows; std::this_thread::yield()) {
      EXPECT_TRUE(engine_.Get(kRev, std::to_string(last), value).ok());
    }
  });
  for (; last < kRows; ++last) EXPECT_TRUE(Enqueue(last + 1).ok());
  inserter.join();
  reader.join();
  EXPECT_EQ(RowsOf(engine_, kRev).size(), kRows);
}

}  // namespace
}  // namespace coppice::mvcc
