#include "learner/affiliation_file.h"

#include <gtest/gtest.h>

#include <string>

#include "common/io/disk/replace_file.h"
#include "common/io/testing/memory_disk.h"
#include "common/replica/testing/lineages.h"

namespace coppice::learner {
namespace {

class AffiliationFileTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(disk_.CreateDirectories("data").ok());
    ASSERT_TRUE(SaveAffiliation(disk_, "data", saved_).ok());
  }

  io::MemoryDisk disk_;
  const links::Affiliation saved_{7, replica::Elected({}, 99), 6, true, {{5, 0}, {6, 99}}};
};

TEST_F(AffiliationFileTest, KeepsTheChoiceButNoLogPosition) {
  const links::Affiliation loaded = LoadAffiliation(disk_, "data", 7).value();
  EXPECT_EQ(*loaded.lineage.terms, *saved_.lineage.terms);
  EXPECT_EQ(loaded.lineage.last, replica::LogPosition());
  EXPECT_EQ(loaded.forced_from, 6U);
  EXPECT_TRUE(loaded.provisional);
  EXPECT_EQ(loaded.abandoned, saved_.abandoned);
}

TEST_F(AffiliationFileTest, OnlyAbandonedClustersOutliveASwitchByAnEarlierRelease) {
  const links::Affiliation loaded = LoadAffiliation(disk_, "data", 8).value();
  EXPECT_EQ(loaded.cluster_id, 8U);
  EXPECT_TRUE(loaded.lineage.terms->empty());
  EXPECT_FALSE(loaded.provisional);
  EXPECT_EQ(loaded.abandoned, saved_.abandoned);
}

TEST_F(AffiliationFileTest, AnyFlippedByteOrTruncationIsDataLoss) {
  const std::string whole = disk_.Image().at("/data/affiliation");
  for (std::size_t i = 0; i < whole.size(); ++i) {
    std::string flipped = whole;
    flipped[i] ^= 1;
    for (const std::string& bytes : {flipped, whole.substr(0, i)}) {
      ASSERT_TRUE(io::ReplaceFile(disk_, "data/affiliation", bytes).ok());
      EXPECT_EQ(LoadAffiliation(disk_, "data", 7).status().code(), StatusCode::kDataLoss) << i;
    }
  }
}

}  // namespace
}  // namespace coppice::learner
