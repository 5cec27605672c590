#pragma once

#include <functional>
#include <memory>

namespace coppice::io {

// StandbyThreads runs tasks for which no thread of their own could be started, in the order of
// posting. It is created during startup. Its destructor drops queued tasks and does not wait for
// running ones. Callers bound the queue. Thread: any.
class StandbyThreads {
 public:
  // Each thread first calls `prepare`, which sets its name and priority.
  StandbyThreads(int count, void (*prepare)());
  ~StandbyThreads();
  StandbyThreads(const StandbyThreads&) = delete;
  StandbyThreads& operator=(const StandbyThreads&) = delete;

  void Post(std::function<void()> task);

 private:
  struct Queue;
  const std::shared_ptr<Queue> queue_;
};

}  // namespace coppice::io
