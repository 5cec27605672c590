#pragma once

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice {

// OwnRevision is the newest revision that a client connection has written or was sent an event of.
// Its bounded and serializable reads wait a short time for that revision (ADR 0055).
struct OwnRevision {
  // Beyond a round trip to the leader. Timers may add 10 ms.
  static constexpr Micros kWait = 90 * kMillisecond;

  Revision revision = 0;  // 0: none
  Time since = 0;         // when a read first asked for it, so that all reads share one wait

  Time WaitUntil(Micros round_trip) const { return since + round_trip + kWait; }
};

}  // namespace coppice
