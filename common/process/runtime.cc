#include "common/process/runtime.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>
#include <utility>

#include "common/base/check.h"
#include "common/base/thread.h"
#include "common/process/signals.h"

namespace coppice::process {

Runtime::Runtime(Host& host, Placement placement) : host_(host), memory_(placement.memory_budget) {
  COPPICE_CHECK(placement.threads >= 1);
  // One for flushes, and two for the second engine that a snapshot is written to.
  if (placement.has_core) spare_threads_ = 3;
  const bool core_apart = placement.has_core && placement.threads > 1;
  if (core_apart) loops_.push_back(host.MakeLoop("core"));
  first_io_ = loops_.size();
  const int io_loops = core_apart ? placement.threads - 1 : placement.threads;
  for (int i = 0; i < io_loops; ++i) {
    loops_.push_back(host.MakeLoop(fmt::format("io{}", i)));
  }
}

Runtime::~Runtime() = default;

void Runtime::Run(std::function<void()> on_signal) {
  std::signal(SIGPIPE, SIG_IGN);
  ReserveThreads(loops_.size() - 1 + spare_threads_);
  const StopSignals signals(core(), std::move(on_signal));
  std::vector<Thread> threads;
  threads.reserve(loops_.size());
  for (std::size_t i = 1; i < loops_.size(); ++i) {
    threads.emplace_back([loop = loops_[i].get()] { loop->Run(); });
  }
  core().Run();
}

void Runtime::Stop() {
  for (auto& loop : loops_) loop->Stop();
}

}  // namespace coppice::process
