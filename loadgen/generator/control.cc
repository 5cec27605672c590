#include "loadgen/generator/control.h"

#include <poll.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <ctime>
#include <iostream>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "common/process/signals.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kInterruptPoll = 100 * kMillisecond;
constexpr Micros kLinePoll = 10 * kMillisecond;
constexpr std::size_t kLineMax = 64;

std::atomic<int> g_interrupt{0};
std::atomic<Time> g_signaled_at{0};

// timeout(1) signals both its child and the process group, so one interruption can arrive twice.
void OnInterruptSignal(int number) {
  timespec time{};
  clock_gettime(CLOCK_MONOTONIC, &time);
  const Time now = time.tv_sec * kSecond + time.tv_nsec / 1000;
  if (Time first = 0; g_signaled_at.compare_exchange_strong(first, now)) {
    g_interrupt = number;
  } else if (now - first >= kSecond) {
    process::ExitBySignal(number);
  }
}

void CatchInterrupts() {
  for (const int number : {SIGINT, SIGTERM}) {
    struct sigaction action {};
    sigaction(number, nullptr, &action);
    if (action.sa_handler == SIG_IGN) continue;
    action.sa_handler = OnInterruptSignal;
    action.sa_flags = SA_RESTART;
    sigaction(number, &action, nullptr);
  }
}

// InterruptPoll passes itself from timer to timer.
struct InterruptPoll {
  io::Loop* loop;
  std::function<void()> stop;
  std::function<void(std::string_view)> on_line;
  bool reads_input;
  std::string line{};  // the start of an incomplete line

  void operator()() {
    if (reads_input) ReadInput();
    if (g_interrupt != 0) return stop();
    io::Loop& owner = *loop;
    const Time next = owner.now() + (reads_input && on_line ? kLinePoll : kInterruptPoll);
    owner.RunAt(next, std::move(*this));
  }

  void ReadInput() {
    pollfd readable{.fd = STDIN_FILENO, .events = POLLIN, .revents = 0};
    if (poll(&readable, 1, 0) <= 0) return;
    char bytes[64];
    const ssize_t size = read(STDIN_FILENO, bytes, sizeof bytes);
    reads_input = size > 0;
    if (!reads_input) return;
    for (const char byte : std::string_view(bytes, static_cast<std::size_t>(size))) {
      if (byte == '\n') {
        OnLine(std::exchange(line, {}));
      } else if (line.size() < kLineMax) {
        line += byte;
      }
    }
  }

  void OnLine(const std::string& text) const {
    if (text == "stop") {
      g_interrupt = SIGINT;
    } else if (on_line) {
      on_line(text);
    }
  }
};

}  // namespace

// It reads without a buffer, which would hide a later line from InterruptPoll.
Status AwaitStartLine() {
  std::cout << "ready\n" << std::flush;
  bool any = false;
  for (char byte = 0; byte != '\n' && read(STDIN_FILENO, &byte, 1) == 1;) any = true;
  if (any) return OkStatus();
  return MakeStatus(StatusCode::kCancelled, "--await-start: standard input was closed");
}

void OnInterrupt(io::Loop& loop, const Options& options, std::function<void()> stop,
                 std::function<void(std::string_view)> on_line) {
  static std::once_flag caught;
  std::call_once(caught, CatchInterrupts);
  loop.RunAt(loop.now() + kInterruptPoll,
             InterruptPoll{&loop, std::move(stop), std::move(on_line),
                           options.await_start && options.thread.index == 0});
}

int InterruptSignal() {
  return g_interrupt;
}

}  // namespace coppice::loadgen
