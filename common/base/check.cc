#include "common/base/check.h"

#include <poll.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <cstdlib>

#include "common/base/last_words.h"

namespace coppice {

void CheckFailed(const char* file, int line, const char* what) {
  // A pipe that nobody reads must not keep a broken process alive.
  pollfd output{STDERR_FILENO, POLLOUT, 0};
  if (::poll(&output, 1, /*timeout=*/1000) == 0) std::abort();
  std::array<char, 1024> message{};
  std::snprintf(message.data(), message.size(), "%s:%d: invariant broken: %s", file, line, what);
  WriteLastWords(message.data());
  std::abort();
}

}  // namespace coppice
