#include "learner/archive/segment_spool.h"

#include <gtest/gtest.h>

#include "common/io/testing/memory_disk.h"

namespace coppice::learner {
namespace {

class SegmentSpoolTest : public testing::Test {
 protected:
  SegmentSpoolTest() {
    EXPECT_TRUE(spool_.Recover()->files.empty());
    for (std::uint64_t number = 1; number <= 4; ++number) {
      const archive::Name name{archive::Kind::kSegment, archive::ChainName("l1", 1), Index(number)};
      EXPECT_TRUE(spool_.Write(number, archive::EncodeObject({name})).ok());
    }
  }
  std::size_t FilesOnDisk() { return disk_.List("d/archive-spool")->size(); }

  io::MemoryDisk disk_;
  const SegmentSpool spool_{disk_, "d", "s3://a"};
};

TEST_F(SegmentSpoolTest, DropsATornLastSegment) {
  ASSERT_TRUE(spool_.Write(4, "torn").ok());
  const SegmentSpool::Contents found = *spool_.Recover();
  EXPECT_EQ(found.first.name.last, Index(1));
  EXPECT_EQ(found.last.name.last, Index(3));
  EXPECT_EQ(FilesOnDisk(), 3U);
}

TEST_F(SegmentSpoolTest, DropsWhatFollowsALostSegment) {
  spool_.Remove(2);
  EXPECT_EQ(spool_.Recover()->last.name.last, Index(1));
  EXPECT_EQ(FilesOnDisk(), 1U);
}

TEST_F(SegmentSpoolTest, RemembersTheBaseOfItsLastChainOnly) {
  const archive::Name base{archive::Kind::kBase, archive::ChainName("l1", 1), Index(2)};
  spool_.NoteBase(base);
  EXPECT_EQ(spool_.Recover()->base, base);
  spool_.NoteBase({archive::Kind::kBase, archive::ChainName("l1", 2), Index(2)});
  EXPECT_FALSE(spool_.Recover()->base.has_value());
}

TEST_F(SegmentSpoolTest, GivesAnotherArchiveNothing) {
  EXPECT_TRUE(SegmentSpool(disk_, "d", "s3://b").Recover()->files.empty());
  EXPECT_EQ(FilesOnDisk(), 0U);
}

}  // namespace
}  // namespace coppice::learner
