#pragma once

#include "common/base/time.h"

namespace coppice::io {

// The CPU time that the calling thread has used since it began. Costs a system call.
Micros ThreadCpu();

// RunnableTime tells how long the thread that made it has run or waited for a processor. A thread
// that has used up its CPU quota waits too (Linux, Documentation/scheduler/sched-stats.rst).
class RunnableTime {
 public:
  RunnableTime();
  ~RunnableTime();
  RunnableTime(const RunnableTime&) = delete;
  RunnableTime& operator=(const RunnableTime&) = delete;

  // Since the last call; 0 if the kernel does not tell. Costs a system call.
  Micros Take();
  // How long the thread had waited in all, at the last Take.
  Micros waited() const { return waited_; }

 private:
  const int file_;
  Micros before_ = 0;
  Micros waited_ = 0;
};

}  // namespace coppice::io
