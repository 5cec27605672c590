#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/base/time.h"

namespace coppice::process {

// TaskTime adds up the wall-clock time of one worker's tasks, including the one in progress.
// Thread: Begin and End alternate on the thread that runs the task; total, any.
class TaskTime {
 public:
  explicit TaskTime(const Clock& clock) : clock_(clock) {}

  void Begin() { state_.fetch_add(1 - 2 * clock_.Now(), std::memory_order_relaxed); }
  void End() { state_.fetch_add(2 * clock_.Now() - 1, std::memory_order_relaxed); }
  // A call that races with End can return slightly more than the next one.
  Micros total() const;

 private:
  const Clock& clock_;
  // Twice (the sum of all end times - the sum of all start times), plus 1 during a task. One word
  // gives readers a consistent value without a lock.
  std::atomic<Micros> state_{0};
};

// WorkerTimes finds the busy time of a process's workers by their names. Thread: any.
class WorkerTimes {
 public:
  // `clock` outlives the workers.
  explicit WorkerTimes(const Clock& clock) : clock_(clock) {}

  // The worker is forgotten some time after it has released the result.
  std::shared_ptr<TaskTime> Add(std::string name);
  // See Host::TakeWorkerTime.
  Micros Take(std::string_view name);

 private:
  struct Worker {
    std::string name;
    std::shared_ptr<const TaskTime> time;
    Micros taken = 0;
  };

  const Clock& clock_;
  std::mutex mutex_;  // protects workers_
  std::vector<Worker> workers_;
};

}  // namespace coppice::process
