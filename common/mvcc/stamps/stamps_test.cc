#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "common/base/coding.h"
#include "common/mvcc/memory_engine.h"
#include "common/mvcc/stamps/stamp_reader.h"

namespace coppice::mvcc {
namespace {

using Place = std::pair<TimePosition::Kind, Revision>;
using enum TimePosition::Kind;

std::string StampPayload(const StampTime& time, const std::vector<std::string>& sources) {
  std::string payload = BeginStampEntry(time);
  for (const std::string& source : sources) PutMessageField(payload, kStampSourceField, source);
  return payload;
}

class StampsTest : public testing::Test {
 protected:
  void Restart() {
    ASSERT_TRUE(store_->upkeep().Flush().ok());
    store_ = nullptr;
    store_ = *Store::Open(std::make_unique<MemoryEngine>(disk_), {});
  }
  void Apply(RecordKind kind, const std::string& payload) {
    const std::vector entries{Entry::Make(term_, Index(++last_), kind, payload)};
    ApplyOutput out;
    ASSERT_TRUE(store_->Apply({.entries = entries}, out).ok());
  }
  void Open(const StampTime& time, const std::vector<std::string>& sources = {"source"}) {
    Apply(RecordKind::kControl, StampPayload(time, sources));
  }
  // Release 0.15 applies a stamp entry as any other no-op.
  void Skip() { Apply(RecordKind::kNoop, ""); }
  void Run(const Command& command) { Apply(RecordKind::kCommand, EncodeCommand(command)); }
  void Put(const std::string& key = "k") { Run(PutOp{.key = key}); }
  void PutAt(Micros time) {
    Open({time});
    Put();
  }
  void Compact(Revision revision) {
    Run(CompactOp{revision});
    store_->Quiesce(0, true);
    while (store_->upkeep().CollectGarbage()) {
    }
  }
  Stamp StampOf(Revision revision) {
    const Stamp found = *StampReader::Open(store_->View(0))->From(revision);
    return found.revision == revision ? found : Stamp();
  }
  Place Locate(Micros time) {
    const TimePosition position = *StampReader::Open(store_->View(0))->Locate(time);
    return {position.kind, position.revision};
  }
  int Rows() {
    int rows = 0;
    EXPECT_TRUE(store_->ScanMeta(kStampRowPrefix, [&rows](auto, auto) { ++rows; }).ok());
    return rows;
  }

  std::shared_ptr<MemoryDisk> disk_ = std::make_shared<MemoryDisk>();
  std::unique_ptr<Store> store_ = *Store::Open(std::make_unique<MemoryEngine>(disk_), {});
  Term term_{1};
  std::uint64_t last_ = 0;
};

TEST(StampFormats, KeepTheirBytes) {
  EXPECT_EQ(StampPayload({300, 2, true}, {"c", ""}),
            std::string("\x12\x02\x10\x01\x42\x03\xac\x02\x05\x4a\x01\x63\x4a\x00", 14));
  StampRow row;
  row.Add(33, {300}, "?", "u");
  row.Add(35, {301, 0, true}, "?", "u");
  EXPECT_EQ(row.bytes(), std::string("\x42\xac\x02\x00\x01?\x01u\x05\x01\x05", 11));
  std::vector<Stamp> stamps;
  ASSERT_TRUE(DecodeStampRow(row.bytes(), stamps));
  EXPECT_EQ(stamps, (std::vector<Stamp>{{33, 300, false, "?", "u"}, {35, 301, true, "?", "u"}}));
}

TEST(StampFormats, CutALongNameBetweenCharacters) {
  StampRow row;
  row.Add(2, {1}, "?", std::string(kStampUserBytesMax - 1, 'a') + "\xc3\xa9");
  std::vector<Stamp> stamps;
  ASSERT_TRUE(DecodeStampRow(row.bytes(), stamps));
  EXPECT_EQ(stamps[0].user, std::string(kStampUserBytesMax - 1, 'a') + "...");
}

TEST_F(StampsTest, SourcesFollowEntriesAndNotRevisions) {
  Open({100}, {"a", "b", "", "d"});
  Put();
  Run(TxnOp());
  Put();
  Put();
  Put();
  EXPECT_EQ(StampOf(2), (Stamp{2, 100, false, "a"}));
  EXPECT_EQ(StampOf(3), Stamp());
  EXPECT_EQ(StampOf(4), (Stamp{4, 100, false, "d"}));
  EXPECT_EQ(StampOf(5), Stamp());
}

TEST_F(StampsTest, AnotherLeadersWriteIsNotStamped) {
  Open({100}, {"a", "b"});
  Skip();
  term_ = Term(2);
  Put();
  EXPECT_EQ(StampOf(2), Stamp());
}

TEST_F(StampsTest, ARestartWithinABatchLosesNothing) {
  Open({100}, {"a", "b"});
  Put();
  Restart();
  Put();
  Restart();
  Put();
  EXPECT_EQ(StampOf(2).source, "a");
  EXPECT_EQ(StampOf(3).source, "b");
  EXPECT_EQ(StampOf(4), Stamp());
  EXPECT_EQ(NewestStampTime(*store_), 100);
}

TEST_F(StampsTest, ABatchThatTheEngineRefusedIsStampedOnce) {
  Open({100});
  const std::vector put{
      Entry::Make(term_, Index(last_ + 1), RecordKind::kCommand, EncodeCommand(PutOp{.key = "k"}))};
  ApplyOutput out;
  disk_->SetFailure(MakeStatus(StatusCode::kResourceExhausted, "full"));
  ASSERT_FALSE(store_->Apply({.entries = put}, out).ok());
  disk_->SetFailure(OkStatus());
  Put();
  EXPECT_EQ(StampOf(2).time, 100);
}

TEST_F(StampsTest, ATimeThatFallsOrIsMalformedStampsNothing) {
  PutAt(100);
  PutAt(99);
  Apply(RecordKind::kControl, std::string(kStampEntryPrefix));
  Put();
  EXPECT_EQ(StampOf(3), Stamp());
  EXPECT_EQ(StampOf(4), Stamp());
}

TEST_F(StampsTest, LocatesEveryTime) {
  for (Revision revision = 2; revision <= 200; ++revision) PutAt(revision / 2 * 10);
  EXPECT_EQ(Locate(9), Place(kFinal, 1));
  for (Micros time = 10; time < 1000; time += 5) {
    EXPECT_EQ(Locate(time), Place(kFinal, time / 10 * 2 + 1)) << time;
  }
  EXPECT_EQ(Locate(1000), Place(kOpen, 200));
  Open({1001});
  EXPECT_EQ(Locate(1000), Place(kFinal, 200));
}

TEST_F(StampsTest, RefusesATimeNextToUnstampedRevisions) {
  Put();
  PutAt(100);
  for (int i = 0; i < 100; ++i) Put();
  PutAt(200);
  PutAt(300);
  Put();
  Open({400});
  EXPECT_EQ(Locate(50), Place(kUnstamped, 1));
  EXPECT_EQ(Locate(150), Place(kUnstamped, 3));
  EXPECT_EQ(Locate(250), Place(kFinal, 104));
  EXPECT_EQ(Locate(350), Place(kUnstamped, 105));
}

TEST_F(StampsTest, RefusesATimeBeforeStampsThatAreAheadOfTheClocks) {
  PutAt(100);
  PutAt(200);
  PutAt(8 * kSecond);
  PutAt(9 * kSecond);
  Open({9 * kSecond, 9 * kSecond - 500, true});
  EXPECT_EQ(Locate(150), Place(kFinal, 2));
  EXPECT_EQ(Locate(400), Place(kAhead, 3));
  // The doubt remains after the clocks have caught up.
  Restart();
  PutAt(10 * kSecond);
  Open({11 * kSecond, 2 * kSecond - 1, true});
  Open({12 * kSecond});
  EXPECT_EQ(Locate(150), Place(kFinal, 2));
  EXPECT_EQ(Locate(400), Place(kAhead, 3));
  EXPECT_EQ(StampReader::Open(store_->View(0))->Locate(400)->revision_max, 5);
}

TEST_F(StampsTest, RefusesATimeNextToClampedStampsAndBoundsItByTrustedOnes) {
  for (Micros time = 1; time <= 100; ++time) PutAt(time);
  for (Micros time = 200; time < 300; ++time) {
    Open({time, 0, true});
    Put();
  }
  PutAt(400);
  PutAt(500);
  EXPECT_EQ(Locate(99), Place(kFinal, 100));
  for (Micros time = 100; time < 400; ++time) EXPECT_EQ(Locate(time), Place(kClamped, 101)) << time;
  EXPECT_EQ(StampReader::Open(store_->View(0))->Locate(350)->revision_max, 201);
  EXPECT_EQ(Locate(400), Place(kFinal, 202));
  Compact(150);
  EXPECT_EQ(Locate(248), Place(kClamped, 150));
}

TEST_F(StampsTest, AWrongClockWithoutAWriteHidesNoTimeThatHasPassed) {
  PutAt(100);
  Open({200, 0, true});
  EXPECT_EQ(Locate(150), Place(kFinal, 2));
  Open({9 * kSecond});
  Open({9 * kSecond, 9 * kSecond - 500, true});
  EXPECT_EQ(Locate(499), Place(kFinal, 2));
  EXPECT_EQ(Locate(500), Place(kOpen, 2));
  Put();
  EXPECT_EQ(Locate(499), Place(kAhead, 2));
}

TEST_F(StampsTest, RefusesATimeThatMayPrecedeTheOnlyRevision) {
  Put();
  Compact(2);
  Open({200});
  EXPECT_EQ(WhyUnknown(*StampReader::Open(store_->View(0))->Locate(150)),
            "writes around it have no stamps; it is at revision 2, or at a compacted one");
}

TEST(ClockDoubts, JoinsTheClosestPeriodsToStayBounded) {
  ClockDoubts doubts;
  for (Micros i = 1; i <= 100; ++i) EXPECT_TRUE(doubts.Add({i * i * 9 * kSecond, 2 * kSecond}));
  EXPECT_FALSE(doubts.Add({9 * kSecond, 2 * kSecond}));
  ClockDoubts decoded;
  ASSERT_TRUE(decoded.Decode(doubts.Encode()));
  EXPECT_LE(doubts.Encode().size(), ClockDoubts::kPeriodsMax * 12);
  for (Micros i = 1; i <= 100; ++i) EXPECT_NE(decoded.EndOf(i * i * 9 * kSecond), 0);
  EXPECT_EQ(decoded.EndOf(89'998 * kSecond), 0);
  EXPECT_FALSE(decoded.Decode("\x02\x01"));
}

TEST_F(StampsTest, CompactionErasesTheRowsBelowIt) {
  for (Revision revision = 2; revision <= 200; ++revision) PutAt(revision);
  EXPECT_EQ(Rows(), 6);
  Compact(100);
  EXPECT_EQ(Rows(), 3);
  EXPECT_EQ(StampOf(99), Stamp());
  EXPECT_EQ(StampOf(100).time, 100);
  EXPECT_EQ(Locate(99), Place(kCompacted, 100));
  EXPECT_EQ(Locate(100), Place(kFinal, 100));
}

TEST_F(StampsTest, RowsThatAnEarlierReleaseLeftAreErasedAfterAStart) {
  for (Revision revision = 2; revision <= 100; ++revision) PutAt(revision);
  for (int i = 0; i < 100; ++i) Put();
  Run(CompactOp{150});
  Restart();
  EXPECT_EQ(StampOf(100), Stamp());
  PutAt(500);
  while (store_->upkeep().CollectGarbage()) {
  }
  EXPECT_EQ(Rows(), 0);
  EXPECT_EQ(StampOf(201).time, 500);
}

TEST_F(StampsTest, TheIndexTellsWhichRevisionsChangedAKey) {
  Put("a");
  Put("b");
  Run(DeleteOp{.range = KeyRange::FromWire("a", "")});
  Put("a");
  std::vector<Revision> changed;
  for (Revision revision = -1; revision < 8; ++revision) {
    if (ChangedAt(store_->View(0), "a", revision)) changed.push_back(revision);
  }
  EXPECT_EQ(changed, (std::vector<Revision>{2, 4, 5}));
  EXPECT_FALSE(ChangedAt(store_->View(0), "c", 2));
}

}  // namespace
}  // namespace coppice::mvcc
