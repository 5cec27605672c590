#include "common/load/delete_log.h"

#include <gtest/gtest.h>

namespace coppice::load {
namespace {

TEST(DeleteLog, RoutineDeletesAreLimitedAndHideNoLargerOne) {
  DeleteLog log;
  for (int i = 0; i < 50; ++i) {
    EXPECT_EQ(log.Add(kSecond, i, 100, "").has_value(), i < DeleteLog::kLinesPerSecond);
  }
  EXPECT_EQ(log.Add(kSecond, 7, 900, "x"),
            "large delete: revision 7 deleted 900 keys: x; 45 earlier ones were not logged");
  EXPECT_EQ(log.Add(2 * kSecond, 8, 100, "y"), "large delete: revision 8 deleted 100 keys: y");
}

}  // namespace
}  // namespace coppice::load
