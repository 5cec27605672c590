#include "common/backup/succession.h"

#include <gtest/gtest.h>

#include <memory>

namespace coppice::backup {
namespace {

replica::TermStart TermAt(std::uint64_t index, std::uint64_t term, std::uint64_t id) {
  return {.first = {Index(index), Term(term)}, .previous = Term(term - 1), .id = id};
}

BackupPoint PointAt(Revision revision, std::uint64_t index, const replica::TermStarts& terms) {
  return {revision,
          {.terms = std::make_shared<const replica::TermStarts>(terms),
           .last = {Index(index), terms.back().first.term}}};
}

TEST(Succession, ABackupContinuesItsOwnHistoryAcrossElections) {
  const BackupPoint older = PointAt(50, 60, {TermAt(1, 1, 7)});
  const BackupPoint newer = PointAt(90, 120, {TermAt(1, 1, 7), TermAt(70, 2, 8)});
  EXPECT_EQ(JudgeSuccession(older, older), Succession::kContinues);
  EXPECT_EQ(JudgeSuccession(older, newer), Succession::kContinues);
  EXPECT_EQ(JudgeSuccession(newer, older), Succession::kBehind);
}

TEST(Succession, AHigherRevisionDoesNotHideAnotherHistory) {
  const BackupPoint older = PointAt(50, 60, {TermAt(1, 1, 7)});
  const BackupPoint recreated = PointAt(90, 120, {TermAt(1, 1, 9)});
  const BackupPoint rolled_back = PointAt(90, 120, {TermAt(1, 1, 7), TermAt(40, 2, 8)});
  EXPECT_EQ(JudgeSuccession(older, recreated), Succession::kOtherHistory);
  EXPECT_EQ(JudgeSuccession(older, rolled_back), Succession::kOtherHistory);
}

TEST(Succession, ListsThatMerelyFitTogetherProveNothing) {
  const BackupPoint old_cluster = PointAt(5000, 9000, {TermAt(8000, 40, 7)});
  const BackupPoint restored = PointAt(1'000'004'000, 10, {TermAt(2, 2, 9)});
  EXPECT_EQ(JudgeSuccession(old_cluster, restored), Succession::kOtherHistory);
}

TEST(Succession, RevisionsDecideOnlyIfNeitherNamesItsHistory) {
  EXPECT_EQ(JudgeSuccession({.revision = 5}, {.revision = 6}), Succession::kContinues);
  EXPECT_EQ(JudgeSuccession({.revision = 6}, {.revision = 5}), Succession::kBehind);
  const BackupPoint named = PointAt(50, 60, {TermAt(1, 1, 7)});
  EXPECT_EQ(JudgeSuccession({.revision = 50}, named), Succession::kUnnamed);
  EXPECT_EQ(JudgeSuccession({.revision = 51}, named), Succession::kBehind);
  EXPECT_EQ(JudgeSuccession(named, {.revision = 90}), Succession::kOtherHistory);
}

}  // namespace
}  // namespace coppice::backup
