#include "common/io/threads.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <cstring>

namespace coppice::io {

std::optional<Micros> CpuOfThread(pid_t thread) {
  // Linux's id of another thread's CPU clock, as its pthread_getcpuclockid makes it.
  const auto clock = static_cast<clockid_t>(~static_cast<unsigned>(thread) << 3 | 6U);
  timespec ts{};
  if (thread == 0 || clock_gettime(clock, &ts) != 0) return std::nullopt;
  return static_cast<Micros>(ts.tv_sec) * kSecond + ts.tv_nsec / 1000;
}

// opendir(3) would allocate.
bool ForEachThread(absl::FunctionRef<void(pid_t)> visit) {
  const int directory = ::open("/proc/self/task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (directory < 0) return false;
  std::array<char, 4096> entries{};
  ssize_t size = 0;
  while ((size = syscall(SYS_getdents64, directory, entries.data(), entries.size())) > 0) {
    for (const char* entry = entries.data(); entry < entries.data() + size;) {
      const long thread = std::strtol(entry + offsetof(dirent64, d_name), nullptr, 10);
      if (thread > 0) visit(static_cast<pid_t>(thread));
      decltype(dirent64::d_reclen) length = 0;
      std::memcpy(&length, entry + offsetof(dirent64, d_reclen), sizeof length);
      entry += length;
    }
  }
  ::close(directory);
  return size == 0;
}

ThreadFile::ThreadFile(pid_t thread, std::string_view name) {
  std::array<char, 64> path{};
  fmt::format_to_n(path.data(), path.size() - 1, "/proc/self/task/{}/{}", thread, name);
  const int file = ::open(path.data(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  size_ = static_cast<std::size_t>(std::max<ssize_t>(::read(file, text_.data(), text_.size()), 0));
  ::close(file);
}

// The name is in parentheses, and the state follows it.
std::string_view ThreadStat::name() const {
  const std::string_view stat = file_.text();
  const std::size_t begin = stat.find('(');
  const std::size_t end = stat.rfind(')');
  if (end == std::string_view::npos || begin > end) return {};
  return stat.substr(begin + 1, end - begin - 1);
}

char ThreadStat::state() const {
  const std::string_view stat = file_.text();
  const std::size_t end = stat.rfind(')');
  return end == std::string_view::npos || end + 2 >= stat.size() ? '?' : stat[end + 2];
}

}  // namespace coppice::io
