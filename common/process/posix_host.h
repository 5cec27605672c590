#pragma once

#include <memory>
#include <string>

#include "common/io/hang_detector.h"
#include "common/io/standby_threads.h"
#include "common/io/watchdog.h"
#include "common/process/host.h"
#include "common/process/worker_times.h"

namespace coppice::process {

// PosixHost gives a process the real machine's threads, network, clock (CLOCK_BOOTTIME) and random
// numbers. Raises the process's soft limit of
// open files to the hard one.
class PosixHost : public Host {
 public:
  PosixHost() : PosixHost(0) {}
  // The process exits when a thread is hung for `hang_timeout`; 0: never. Each loop calls
  // `on_loop_start` in its first turn.
  explicit PosixHost(Micros hang_timeout, void (*on_loop_start)() = nullptr);
  const Clock& clock() override { return clock_; }
  std::uint64_t RandomId() override;
  int ThreadsFor(int threads) override;
  std::size_t ClientsMax(bool has_store) override;
  std::unique_ptr<io::Loop> MakeLoop(const std::string& name) override;
  std::unique_ptr<io::Transport> MakeTransport(io::Loop& loop, const io::TransportOptions& options,
                                               io::Accept accept) override;
  std::unique_ptr<io::Listener> MakeListener(io::Loop& loop, const io::TransportOptions& options,
                                             io::Listener::Choose choose) override;
  std::unique_ptr<Background> Run(std::function<void()> work) override;
  std::unique_ptr<Worker> MakeWorker(io::Loop& loop, const std::string& name,
                                     Urgency urgency) override;
  Micros TakeWorkerTime(std::string_view name) override { return worker_times_.Take(name); }
  void SayReady() override;
  void EndProcess(int code) override;
  std::uint64_t stalls(io::Stall kind) const override { return watchdog_.found(kind); }
  std::string hang() const override { return hangs_.hang(); }

 private:
  std::shared_ptr<io::LoopWatch> WatchWorker(const std::string& name, Urgency urgency);

  void (*const on_loop_start_)();
  const io::SystemClock clock_{};
  WorkerTimes worker_times_{clock_};
  io::HangDetector hangs_;  // outlives the watchdog, which may hang when it is joined
  io::Watchdog watchdog_;
  io::StandbyThreads standby_;
};

// How many clients may be connected where `files_max` descriptors may be open.
std::size_t ClientsOf(std::size_t files_max, bool has_store);

}  // namespace coppice::process
