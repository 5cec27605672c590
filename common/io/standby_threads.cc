#include "common/io/standby_threads.h"

#include <condition_variable>
#include <deque>
#include <mutex>
#include <utility>

#include "common/base/log.h"
#include "common/base/thread.h"

namespace coppice::io {

struct StandbyThreads::Queue {
  // Returns null once the queue is closed.
  std::function<void()> Take() {
    std::unique_lock lock(mutex);
    changed.wait(lock, [this] { return closed || !tasks.empty(); });
    if (closed) return nullptr;
    std::function<void()> task = std::move(tasks.front());
    tasks.pop_front();
    return task;
  }

  std::mutex mutex;  // protects the rest
  std::condition_variable changed;
  std::deque<std::function<void()>> tasks;
  bool closed = false;
  bool warned = false;
};

StandbyThreads::StandbyThreads(int count, void (*prepare)()) : queue_(std::make_shared<Queue>()) {
  for (int i = 0; i < count; ++i) {
    StartThreadOrExit([queue = queue_, prepare] {
      prepare();
      while (const std::function<void()> task = queue->Take()) task();
    }).detach();
  }
}

StandbyThreads::~StandbyThreads() {
  const std::lock_guard lock(queue_->mutex);
  queue_->closed = true;
  queue_->changed.notify_all();
}

void StandbyThreads::Post(std::function<void()> task) {
  const std::lock_guard lock(queue_->mutex);
  queue_->tasks.push_back(std::move(task));
  queue_->changed.notify_one();
  if (std::exchange(queue_->warned, true)) return;
  COPPICE_LOG(kWarn,
              "cannot start a thread, so background work shares standby threads and may be slow: "
              "raise the limit (ulimit -u, TasksMax or pids.max)");
}

}  // namespace coppice::io
