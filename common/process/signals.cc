#include "common/process/signals.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::process {
namespace {

std::atomic<int> g_stop_signal{0};  // the first one that StopSignals received, or 0
// An eventfd. It is never closed, because a handler may still be running on another thread.
std::atomic<int> g_stop_event{-1};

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

struct StopSignals::Waiter {
  boost::asio::posix::stream_descriptor event;
  std::function<void()> on_signal;
  bool delivered = false;
};

StopSignals::StopSignals(io::Loop& loop, std::function<void()> on_signal)
    : waiter_(std::make_shared<Waiter>(
          Waiter{boost::asio::posix::stream_descriptor(loop.context()), std::move(on_signal)})) {
  if (g_stop_event < 0) g_stop_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  COPPICE_CHECK(g_stop_event >= 0, "cannot create an eventfd for signals");
  eventfd_t stale = 0;
  eventfd_read(g_stop_event, &stale);
  g_stop_signal = 0;
  boost::system::error_code failed;
  waiter_->event.assign(g_stop_event, failed);
  COPPICE_CHECK(!failed, "cannot wait for signals");
  waiter_->event.async_wait(
      boost::asio::posix::stream_descriptor::wait_read,
      [weak = std::weak_ptr(waiter_)](const boost::system::error_code& error) {
        const std::shared_ptr<Waiter> waiter = weak.lock();
        if (error || !waiter) return;
        waiter->delivered = true;
        COPPICE_LOG(kInfo, "signal {}: stopping", g_stop_signal.load());
        waiter->on_signal();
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
  waiter_->event.release();
  if (g_stop_signal != 0 && !waiter_->delivered) std::raise(g_stop_signal);
}

}  // namespace coppice::process
