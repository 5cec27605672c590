#include "common/io/thread_cpu.h"

#include <gtest/gtest.h>
#include <unistd.h>

namespace coppice::io {
namespace {

TEST(RunnableTime, HasTheTimeThatTheThreadRan) {
  if (::access("/proc/thread-self/schedstat", R_OK) != 0)
    GTEST_SKIP() << "the kernel does not tell";
  RunnableTime runnable;
  const Micros until = ThreadCpu() + 50 * kMillisecond;
  while (ThreadCpu() < until) {
  }
  const Micros taken = runnable.Take();
  EXPECT_GE(taken, 30 * kMillisecond) << "the kernel may be a tick behind";
  EXPECT_LT(taken, 30 * kSecond) << "not nanoseconds";
}

}  // namespace
}  // namespace coppice::io
