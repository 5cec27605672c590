#pragma once

// SIGTERM and SIGINT. The kernel discards a signal that process 1 of a PID namespace, such as a
// container's entry point, has no handler for. So no program may rely on SIG_DFL to end it.

#include <csignal>
#include <functional>
#include <memory>

#include "common/io/descriptor_waits.h"
#include "common/io/loop.h"

namespace coppice::process {

// Ends the process as the signal's default action does. Process 1 cannot be killed by its own
// signal, so it exits with 128 + `number`, which is what a shell reports. Async-signal-safe.
[[noreturn]] void ExitBySignal(int number);

// Makes SIGTERM and SIGINT end process 1 as they end any other process. Call it first in main.
void ExitOnStopSignals();

// StopSignals turns the first SIGTERM or SIGINT into a call of `on_signal` on the loop. A second
// signal exits with 128 + its number, even if the loop is busy. The destructor restores the earlier
// handlers and passes them a signal that the loop has not seen, so none is lost between stages.
// Thread: the loop's. At most one exists at a time.
class StopSignals {
 public:
  StopSignals(io::Loop& loop, std::function<void()> on_signal);
  ~StopSignals();
  StopSignals(const StopSignals&) = delete;
  StopSignals& operator=(const StopSignals&) = delete;

 private:
  io::DescriptorWaits waits_;
  bool delivered_ = false;
  struct sigaction earlier_term_ {};
  struct sigaction earlier_int_ {};
};

}  // namespace coppice::process
