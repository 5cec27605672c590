#include "test/sim/attach/history.h"

#include <gtest/gtest.h>

#include <vector>

namespace coppice::sim {
namespace {

class TrueHistoryTest : public testing::Test {
 protected:
  Scheduler scheduler_;
  Trace trace_;
  Coverage coverage_;
  Network network_{scheduler_, trace_, coverage_, 1};
  Fabric fabric_{scheduler_, network_, trace_, coverage_, 1, {}};
  std::vector<Violation> violations_;
  TrueHistory history_{fabric_, violations_};
};

TEST_F(TrueHistoryTest, ARestoreAloneExcusesNoFutureRevision) {
  history_.Answered(9);
  history_.Restored(/*disguised=*/false);
  EXPECT_EQ(history_.WatchHeaderMax(/*confirms_resume=*/true), 1);
}

TEST_F(TrueHistoryTest, OnlyAResumedWatchMayRepeatARestoredEtcdsRevision) {
  history_.Restored(/*disguised=*/false);
  history_.Answered(7);
  history_.Answered(5);  // from a lagging member
  EXPECT_EQ(history_.WatchHeaderMax(/*confirms_resume=*/true), 7);
  EXPECT_EQ(history_.WatchHeaderMax(/*confirms_resume=*/false), 1);
}

}  // namespace
}  // namespace coppice::sim
