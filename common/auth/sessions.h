#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/time.h"

namespace coppice::auth {

// Of sessions that were used after the tick of their login. Others expire as if they were unused.
constexpr std::size_t kRenewedSessionsMax = 1U << 17;

// Sessions decides when simple tokens expire, without comparing the clocks of two machines. The
// leader advances a replicated clock by a log entry, the tick, which also lists the sessions that
// were used since the last one. A session's ID contains the clock of its login, so a login changes
// nothing here. A session lives for at least the TTL after its last use, and at most three ticks
// longer. A plain value; all times are seconds.
struct Sessions {
  struct Renewal {
    std::uint64_t session = 0;
    std::uint32_t used = 0;
    bool operator==(const Renewal&) const = default;
  };

  std::uint32_t clock = 0;
  std::uint32_t oldest = 0;        // a session whose last use was before this has expired
  std::uint32_t step = 1;          // between ticks
  std::vector<Renewal> renewed{};  // by session

  std::uint64_t NewSession(std::uint32_t random) const {
    return static_cast<std::uint64_t>(clock) << 32 | random;
  }
  std::uint32_t LastUse(std::uint64_t session) const;
  bool IsLive(std::uint64_t session) const { return LastUse(session) >= oldest; }
  // Whether a login may continue the session instead of beginning one. That counts as a use, so the
  // session must outlive the next tick, and must not be one that found the table full.
  bool CanContinue(std::uint64_t session, std::uint32_t ttl) const;
  // Returns the state after a tick. `used` is ascending. An expired session is not revived.
  Sessions AfterTick(std::uint32_t ttl, const std::vector<std::uint64_t>& used) const;

  bool operator==(const Sessions&) const = default;
};

// Returns the TTL in whole seconds, limited to a year.
std::uint32_t TtlSeconds(Micros ttl);
// Returns the seconds between ticks for that TTL.
std::uint32_t TickSeconds(std::uint32_t ttl);

}  // namespace coppice::auth
