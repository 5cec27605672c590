#include "common/base/check.h"

#include <poll.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

namespace coppice {

void CheckFailed(const char* file, int line, const char* what) {
  // A pipe that nobody reads must not keep a broken process alive.
  pollfd output{STDERR_FILENO, POLLOUT, 0};
  if (::poll(&output, 1, /*timeout=*/1000) == 0) std::abort();
  std::fprintf(stderr, "%s:%d: invariant broken: %s\n", file, line, what);
  std::fflush(stderr);
  std::abort();
}

}  // namespace coppice
