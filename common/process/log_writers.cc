#include "common/process/log_writers.h"

#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <list>
#include <mutex>
#include <thread>

#include "common/base/thread.h"
#include "common/process/log_queue.h"

namespace coppice::process {
namespace {

bool WriteWholeLine(int descriptor, std::string_view line) {
  while (!line.empty()) {
    const ssize_t written = ::write(descriptor, line.data(), line.size());
    if (written > 0) {
      line.remove_prefix(static_cast<std::size_t>(written));
    } else if (written < 0 && errno == EAGAIN) {
      pollfd output{descriptor, POLLOUT, 0};
      ::poll(&output, 1, -1);
    } else if (written == 0 || errno != EINTR) {
      return false;
    }
  }
  return true;
}

// LogWriter writes one output. It is never destroyed, because its thread may be stuck in a write.
class LogWriter {
 public:
  LogWriter(int descriptor, DropNotice notice) : descriptor_(descriptor), notice_(notice) {
    StartThreadOrExit([this] { Run(); }).detach();
  }

  void Write(std::string_view line) {
    std::unique_lock lock(mutex_);
    dropped_ += queue_.Push(line);
    const std::uint64_t target = queue_.tail();
    queued_ = target;
    has_lines_.notify_one();
    const Steady::time_point now = Steady::now();
    if (now >= refill_at_) {
      refill_at_ = now + std::chrono::seconds(1);
      wait_left_ = kWaitPerSecond;
    }
    if (written_ < overdue_ || wait_left_ <= Steady::duration::zero()) return;
    if (!progress_.wait_until(lock, now + wait_left_, [&] { return written_ >= target; })) {
      overdue_ = target;
    }
    wait_left_ -= Steady::now() - now;
  }

  void Flush() {
    const std::uint64_t target = queued_;
    if (written_ == stuck_at_) return;
    for (int waited_ms = 0; written_ < target && waited_ms < kFlushMs; ++waited_ms) {
      if (waited_ms == kFlushMs / 4) skip_backlog_ = true;
      ::poll(nullptr, 0, 1);
    }
    if (const std::uint64_t written = written_; written < target) stuck_at_ = written;
  }

  std::uint64_t dropped() const { return dropped_; }

 private:
  using Steady = std::chrono::steady_clock;
  static constexpr std::size_t kQueueBytes = 256U << 10;
  static constexpr std::size_t kLastLinesBytes = 4U << 10;
  static constexpr std::chrono::milliseconds kWaitPerSecond{20};
  static constexpr int kFlushMs = 1000;

  [[noreturn]] void Run() {
    prctl(PR_SET_NAME, "log-writer");
    std::uint64_t reported = 0;
    LogLineBuffer buffer{};
    std::unique_lock lock(mutex_);
    while (true) {
      if (skip_backlog_.exchange(false)) dropped_ += queue_.Trim(kLastLinesBytes);
      written_ = queue_.head();
      progress_.notify_all();
      has_lines_.wait(lock, [this] { return queue_.head() != queue_.tail(); });
      const std::string_view line = queue_.Pop();
      const std::uint64_t unreported = dropped_ - reported;
      lock.unlock();
      if (unreported > 0 && WriteWholeLine(descriptor_, notice_(unreported, buffer))) {
        reported += unreported;
      }
      if (!WriteWholeLine(descriptor_, line)) ++dropped_;
      lock.lock();
    }
  }

  const int descriptor_;
  const DropNotice notice_;

  // Positions in the queue, and what else Flush uses without the mutex.
  std::atomic<std::uint64_t> queued_{0};
  std::atomic<std::uint64_t> written_{0};            // or dropped
  std::atomic<std::uint64_t> stuck_at_{UINT64_MAX};  // where the last flush gave up
  std::atomic<bool> skip_backlog_{false};
  std::atomic<std::uint64_t> dropped_{0};

  std::mutex mutex_;  // Guards the rest. Never held during I/O or an allocation.
  std::condition_variable has_lines_;
  std::condition_variable progress_;
  LogQueue queue_{kQueueBytes};
  std::uint64_t overdue_ = 0;  // Nobody waits again until this position is written.
  Steady::duration wait_left_{};
  Steady::time_point refill_at_;
};

std::list<LogWriter>* g_log_writers = nullptr;

void FlushAndAbort(int number) {
  FlushLogOutputs();
  std::signal(number, SIG_DFL);
  std::raise(number);
}

}  // namespace

void StartLogWriters(const std::vector<int>& descriptors, DropNotice notice) {
  // The threads inherit this mask. One that is stuck in a write could not handle a signal.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  g_log_writers = new std::list<LogWriter>();
  for (const int descriptor : descriptors) g_log_writers->emplace_back(descriptor, notice);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  std::atexit(FlushLogOutputs);
  std::signal(SIGABRT, FlushAndAbort);
}

void WriteToLogOutputs(std::string_view line) {
  if (g_log_writers == nullptr) {
    WriteWholeLine(STDERR_FILENO, line);
    return;
  }
  for (LogWriter& writer : *g_log_writers) writer.Write(line);
}

void FlushLogOutputs() {
  if (g_log_writers == nullptr) return;
  for (LogWriter& writer : *g_log_writers) writer.Flush();
}

std::uint64_t DroppedLogLines() {
  if (g_log_writers == nullptr) return 0;
  std::uint64_t dropped = 0;
  for (const LogWriter& writer : *g_log_writers) dropped += writer.dropped();
  return dropped;
}

}  // namespace coppice::process
