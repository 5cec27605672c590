#pragma once

#include <utility>

#include "common/base/time.h"
#include "common/io/loop.h"

namespace coppice::io {

// Timer holds at most one timer of a loop, and cancels it when it is set again or destroyed.
// Thread: the loop's. The loop outlives it.
class Timer {
 public:
  explicit Timer(Loop& loop) : loop_(loop) {}
  ~Timer() { Cancel(); }
  Timer(const Timer&) = delete;
  Timer& operator=(const Timer&) = delete;

  // Runs `task` as Loop::RunAt does. The task may set the timer again, or destroy it.
  template <typename Task>
  void At(Time when, Task task) {
    Cancel();
    id_ = loop_.RunAt(when, [this, task = std::move(task)] {
      id_ = 0;
      task();
    });
  }
  void Cancel() {
    if (pending()) loop_.Cancel(std::exchange(id_, 0));
  }
  bool pending() const { return id_ != 0; }  // false once the task has begun

 private:
  Loop& loop_;
  Loop::TimerId id_ = 0;
};

}  // namespace coppice::io
