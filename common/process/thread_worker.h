#pragma once

#include <functional>
#include <memory>
#include <string>

#include "common/io/standby_threads.h"
#include "common/process/host.h"
#include "common/process/worker_times.h"

namespace coppice::process {

// ThreadWorker is PosixHost's worker. Unlike an event loop, it needs no file descriptor.
//
// An urgent worker gets its thread at once. The others are many and mostly unused, so each starts a
// thread for its first task. While the system refuses that, its tasks run on `standby`, still one
// at a time and in order. `standby` outlives the worker. Thread: the home loop's.
class ThreadWorker final : public Host::Worker {
 public:
  // Through these, other threads see the worker's progress and its busy time.
  struct Probes {
    std::shared_ptr<io::LoopWatch> watch;
    std::shared_ptr<TaskTime> time;
  };

  ThreadWorker(io::Loop& home, std::string name, Host::Urgency urgency, Probes probes,
               io::StandbyThreads& standby);
  ~ThreadWorker() override;

  void Run(std::function<void()> work, std::function<void()> done) override;

 private:
  class Impl;
  const std::shared_ptr<Impl> impl_;  // the standby queue may hold it too
  const bool may_abandon_;
};

}  // namespace coppice::process
