#include "common/process/signals.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::process {
namespace {

std::atomic<int> g_stop_signal{0};  // the first one that StopSignals received, or 0
// An eventfd. It is never closed, because a handler may still be running on another thread.
std::atomic<int> g_stop_event{-1};

int StopEvent() {
  if (g_stop_event < 0) g_stop_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  COPPICE_CHECK(g_stop_event >= 0,
                "cannot create an eventfd for signals: raise the limit of open files (ulimit -n)");
  return g_stop_event;
}

void OnStopSignal(int number) {
  if (g_stop_signal.exchange(number) != 0) _exit(128 + number);
  const int saved = errno;
  eventfd_write(g_stop_event, 1);
  errno = saved;
}

}  // namespace

void ExitBySignal(int number) {
  sigset_t only;
  sigemptyset(&only);
  sigaddset(&only, number);
  std::signal(number, SIG_DFL);
  pthread_sigmask(SIG_UNBLOCK, &only, nullptr);  // a signal is blocked in its own handler
  std::raise(number);
  _exit(128 + number);
}

void ExitOnStopSignals() {
  if (getpid() != 1) return;
  for (const int number : {SIGTERM, SIGINT}) {
    if (std::signal(number, ExitBySignal) == SIG_IGN) std::signal(number, SIG_IGN);
  }
}

StopSignals::StopSignals(io::Loop& loop, std::function<void()> on_signal)
    : waits_(loop.context(), StopEvent()) {
  eventfd_t stale = 0;
  eventfd_read(g_stop_event, &stale);
  g_stop_signal = 0;
  waits_.AwaitReadable([this, on_signal = std::move(on_signal)] {
    delivered_ = true;
    COPPICE_LOG(kInfo, "signal {}: stopping", g_stop_signal.load());
    on_signal();
  });
  struct sigaction action {};
  action.sa_handler = OnStopSignal;
  action.sa_flags = SA_RESTART;
  sigfillset(&action.sa_mask);
  sigaction(SIGTERM, &action, &earlier_term_);
  sigaction(SIGINT, &action, &earlier_int_);
}

StopSignals::~StopSignals() {
  sigaction(SIGTERM, &earlier_term_, nullptr);
  sigaction(SIGINT, &earlier_int_, nullptr);
  if (g_stop_signal != 0 && !delivered_) std::raise(g_stop_signal);
}

}  // namespace coppice::process
