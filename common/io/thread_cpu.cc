#include "common/io/thread_cpu.h"

#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <utility>

namespace coppice::io {

Micros ThreadCpu() {
  timespec ts{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ts);
  return static_cast<Micros>(ts.tv_sec) * kSecond + ts.tv_nsec / 1000;
}

RunnableTime::RunnableTime() : file_(::open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC)) {
  Take();
}

RunnableTime::~RunnableTime() {
  if (file_ >= 0) ::close(file_);
}

Micros RunnableTime::Take() {
  std::array<char, 80> text{};
  if (file_ < 0 || ::pread(file_, text.data(), text.size() - 1, 0) <= 0) return 0;
  char* rest = nullptr;
  const auto ran_ns = std::strtoll(text.data(), &rest, 10);
  const auto waited_ns = std::strtoll(rest, nullptr, 10);
  waited_ = waited_ns / 1000;
  const Micros total = (ran_ns + waited_ns) / 1000;
  return total - std::exchange(before_, total);
}

}  // namespace coppice::io
