#include "common/process/log_queue.h"

#include <gtest/gtest.h>

#include <string>

namespace coppice::process {
namespace {

TEST(LogQueue, LinesWrapAroundAtEveryOffset) {
  LogQueue queue(41);
  for (int i = 0; i < 500; ++i) {
    const std::string line = "line " + std::to_string(i);
    ASSERT_EQ(queue.Push(line), 0U);
    ASSERT_EQ(queue.Pop(), line);
  }
  EXPECT_EQ(queue.head(), queue.tail());
}

TEST(LogQueue, AFullQueueDropsItsOldestLines) {
  LogQueue queue(30);
  for (const char* line : {"a1", "a2", "a3"}) ASSERT_EQ(queue.Push(line), 0U);
  EXPECT_EQ(queue.Push("last"), 2U);
  EXPECT_EQ(queue.Push(std::string(23, 'x')), 1U) << "too long, and displaces nothing";
  EXPECT_EQ(queue.Pop(), "a3");
  EXPECT_EQ(queue.Pop(), "last");
}

}  // namespace
}  // namespace coppice::process
