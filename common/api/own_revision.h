#pragma once

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice {

// OwnRevision is a revision that a client connection has seen. Its bounded and serializable reads
// wait a short time for that revision (ADR 0055).
struct OwnRevision {
  // Beyond a round trip to the leader. Timers may add 10 ms.
  static constexpr Micros kWait = 90 * kMillisecond;

  Revision revision = 0;  // 0: none
  Time since = 0;         // when a read first asked for it, so that all reads share one wait

  Time WaitUntil(Micros round_trip) const { return since + round_trip + kWait; }
};

// OwnRevisions holds the newest revisions that one client connection has seen. It lives in the
// rpc::ConnectionState, so every member begins as 0.
struct OwnRevisions {
  // Of its writes and events. A node often lacks it, so a read waits before it is served.
  OwnRevision written;
  // Of its reads. A proxy's backend seldom lacks it, so the answer is checked instead. Voters and
  // learners ignore it: they read from one store, whose revision only grows.
  OwnRevision read;
  // Of its last write that changed a key. A read never gives up on it.
  Revision last_write = 0;
};

}  // namespace coppice
