#include "common/process/worker_times.h"

#include <algorithm>
#include <utility>

namespace coppice::process {

Micros TaskTime::total() const {
  const Micros state = state_.load(std::memory_order_relaxed);
  return state % 2 == 0 ? state / 2 : (state - 1) / 2 + clock_.Now();
}

std::shared_ptr<TaskTime> WorkerTimes::Add(std::string name) {
  auto time = std::make_shared<TaskTime>(clock_);
  const std::lock_guard lock(mutex_);
  std::erase_if(workers_, [](const Worker& worker) { return worker.time.use_count() == 1; });
  workers_.push_back({std::move(name), time});
  return time;
}

Micros WorkerTimes::Take(std::string_view name) {
  Micros most = 0;
  const std::lock_guard lock(mutex_);
  for (Worker& worker : workers_) {
    if (worker.name != name) continue;
    const Micros total = worker.time->total();
    most = std::max(most, total - std::exchange(worker.taken, total));
  }
  return most;
}

}  // namespace coppice::process
