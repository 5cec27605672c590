#pragma once

#include <sys/syscall.h>
#include <unistd.h>

namespace coppice::io {

// The kernel's ID of the calling thread. glibc has a wrapper only from version 2.30.
inline pid_t ThreadId() {
  return static_cast<pid_t>(syscall(SYS_gettid));
}

}  // namespace coppice::io
