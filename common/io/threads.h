#pragma once

#include <sys/types.h>

#include <array>
#include <optional>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "common/base/time.h"

// What the kernel says about this process's threads. Nothing here allocates or takes a lock.
// Thread: any.
namespace coppice::io {

// The CPU time that `thread` has used, or nothing if there is no such thread.
std::optional<Micros> CpuOfThread(pid_t thread);

// Returns false if the threads cannot be listed, such as when no descriptor is left.
bool ForEachThread(absl::FunctionRef<void(pid_t)> visit);

// ThreadFile reads the beginning of a thread's file in proc(5). It is empty if that fails.
class ThreadFile {
 public:
  ThreadFile(pid_t thread, std::string_view name);
  std::string_view text() const { return {text_.data(), size_}; }

 private:
  std::array<char, 256> text_{};
  std::size_t size_ = 0;
};

// ThreadStat is a thread's name and its scheduler state: R, S, D and so on, or '?' if unknown.
class ThreadStat {
 public:
  explicit ThreadStat(pid_t thread) : file_(thread, "stat") {}
  std::string_view name() const;
  char state() const;

 private:
  ThreadFile file_;
};

}  // namespace coppice::io
