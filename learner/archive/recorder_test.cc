#include "learner/archive/recorder.h"

#include <gtest/gtest.h>

#include "common/mvcc_types/stamp_entry.h"

namespace coppice::learner {
namespace {

constexpr Micros kRecorderWall = 1000 * kSecond;  // at the monotonic time 0

class RecorderTest : public testing::Test {
 protected:
  // Everything through `applied` is applied, and confirmed as of `now`.
  static Recorder::Moment At(Time now, std::uint64_t applied, std::uint64_t term_id = 1) {
    Recorder::Moment moment{now, kRecorderWall + now, now, {}};
    moment.own.lineage = {std::make_shared<const replica::TermStarts>(
                              replica::TermStarts{{{Index(1), Term(1)}, Term(0), term_id}}),
                          {Index(applied), Term(1)}};
    return moment;
  }
  // Each entry has a stamp, and makes the revision of its index.
  static bool Add(Recorder& recorder, std::uint64_t first, std::uint64_t last) {
    std::vector<EntryPtr> entries;
    mvcc::ApplyOutput out;
    for (std::uint64_t index = first; index <= last; ++index) {
      const auto number = static_cast<std::int64_t>(index);
      entries.push_back(Entry::Make(Term(1), Index(index), RecordKind::kControl,
                                    mvcc::BeginStampEntry({number})));
      out.events.push_back(std::make_shared<const mvcc::EventBatch>(
          mvcc::EventBatch{number, {{mvcc::Record::MakeTombstone("k", {number, 0}), {}}}}));
    }
    return recorder.Add(entries, out);
  }

  Recorder recorder_{archive::ChainName("l1", 1), At(0, 10), 10};
};

TEST_F(RecorderTest, LinksContiguousSegments) {
  ASSERT_TRUE(Add(recorder_, 11, 12));
  const Segment first = *recorder_.Seal(At(1, 12));
  EXPECT_EQ(first.header.name,
            (archive::Name{archive::Kind::kSegment, recorder_.chain(), Index(12), 12, 11, 12, 12}));
  EXPECT_FALSE(Add(recorder_, 14, 14));
  ASSERT_TRUE(Add(recorder_, 13, 13));
  EXPECT_EQ(recorder_.Seal(At(2, 13))->header.previous, first.header.name.ToString());
}

TEST_F(RecorderTest, SealsAnEmptySegmentAfterTheFirstBaseAndWhenIdle) {
  ASSERT_TRUE(Add(recorder_, 11, 11));
  EXPECT_FALSE(recorder_.Seal(At(kSecond, 11))->header.has_base);
  EXPECT_FALSE(recorder_.Seal(At(2 * kSecond, 11)));
  recorder_.BaseWritten();
  const Segment empty = *recorder_.Seal(At(3 * kSecond, 11));
  EXPECT_TRUE(empty.header.has_base);
  EXPECT_EQ(empty.header.name.time, 11);
  recorder_.BaseWritten();
  EXPECT_FALSE(recorder_.Seal(At(2 * kSecond + Recorder::kIdleInterval, 11)));
  EXPECT_TRUE(recorder_.Seal(At(3 * kSecond + Recorder::kIdleInterval, 11)));
}

TEST_F(RecorderTest, KeepsTheDoubtsOfItsChainInEachHeader) {
  const std::vector raised{Entry::Make(Term(1), Index(11), RecordKind::kControl,
                                       mvcc::BeginStampEntry({9 * kSecond, 5 * kSecond, true}))};
  ASSERT_TRUE(recorder_.Add(raised, {}));
  Recorder resumed(recorder_.Seal(At(1, 11))->header);
  ASSERT_TRUE(Add(resumed, 12, 12));
  EXPECT_EQ(resumed.Seal(At(2, 12))->header.doubts.EndOf(5 * kSecond), 9 * kSecond);
}

TEST_F(RecorderTest, ResumesWithinABatch) {
  ASSERT_TRUE(Add(recorder_, 11, 12));
  Recorder resumed(recorder_.Seal(At(1, 12))->header);
  EXPECT_FALSE(resumed.Seal(At(2, 5))) << "the store is still behind";
  ASSERT_TRUE(Add(resumed, 6, 8) && resumed.resuming());
  ASSERT_TRUE(Add(resumed, 9, 14) && Add(recorder_, 13, 14));
  const Segment expected = *recorder_.Seal(At(3, 14));
  const Segment found = *resumed.Seal(At(3, 14));
  EXPECT_EQ(archive::EncodeObject(found.header, found.entries),
            archive::EncodeObject(expected.header, expected.entries));
}

TEST_F(RecorderTest, SealsSkippedEntriesBeforeThoseThatCameMeanwhile) {
  ASSERT_TRUE(Add(recorder_, 11, 12));
  const Segment spooled = *recorder_.Seal(At(1, 12));
  const std::vector entries{spooled.entries.back(),
                            Entry::Make(Term(1), Index(13), RecordKind::kControl,
                                        mvcc::BeginStampEntry({9 * kSecond, 5 * kSecond, true}))};
  Recorder resumed(spooled.header);
  EXPECT_EQ(resumed.Skip({Index(13), Term(1)}, 13), (replica::LogPosition{Index(11), Term(1)}));
  EXPECT_FALSE(resumed.empty());
  ASSERT_TRUE(Add(resumed, 14, 15));
  EXPECT_FALSE(resumed.Seal(At(2, 15)));
  const archive::Header filled = resumed.Fill(entries, At(2, 15)).header;
  EXPECT_EQ(filled.name, (archive::Name{archive::Kind::kSegment, resumed.chain(), Index(13),
                                        9 * kSecond, 12, 13, 9 * kSecond}));
  EXPECT_EQ(filled.previous, spooled.header.name.ToString());

  Recorder unbroken(filled);
  ASSERT_TRUE(Add(unbroken, 14, 15));
  const archive::Header found = resumed.Seal(At(3, 15))->header;
  EXPECT_EQ(archive::EncodeObject(found), archive::EncodeObject(unbroken.Seal(At(3, 15))->header));
  EXPECT_EQ(found.doubts.EndOf(5 * kSecond), 9 * kSecond);
}

TEST_F(RecorderTest, SkipsFromTheEarlierTermIfItsLastEntryBeganOne) {
  Recorder::Moment moment = At(1, 10);
  moment.own.lineage = {std::make_shared<const replica::TermStarts>(
                            replica::TermStarts{{{Index(10), Term(5)}, Term(3), 1}}),
                        {Index(10), Term(5)}};
  Recorder resumed(Recorder("l1/1", moment, 10).Seal(moment)->header);
  EXPECT_EQ(resumed.Skip({Index(20), Term(6)}, 10), (replica::LogPosition{Index(9), Term(3)}));
}

TEST_F(RecorderTest, DoesNotResumeInAnotherHistory) {
  const Recorder resumed(recorder_.Seal(At(1, 10))->header);
  EXPECT_FALSE(resumed.Contradicts(At(2, 3).own));
  EXPECT_TRUE(resumed.Contradicts(At(2, 3, /*term_id=*/2).own));
}

}  // namespace
}  // namespace coppice::learner
