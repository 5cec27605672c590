#pragma once

#include <cstddef>
#include <cstdint>

#include "common/io/transport/frame.h"
#include "common/mvcc_types/watch_memory.h"
#include "common/mvcc_types/watch_source.h"
#include "common/replica/watch/watcher_set.h"

namespace coppice::proxy {

// Names a connection to a backend: never reused, so that what comes late from a lost one is known.
using ConnectionId = std::uint64_t;
constexpr ConnectionId kNoConnection = 0;

// Why a connection is chosen for a subscription.
enum class Opening : std::uint8_t {
  kFirst,    // it is new: it may wait a moment for the connection on which it is to stay
  kResumed,  // its watchers had events already: it goes on at once, wherever it can
  kMoved,    // it is open, and moves only to where it is to stay
};

// The mux's way to the backends: the pool chooses, the transport sends.
class WatchBackends {
 public:
  virtual ~WatchBackends() = default;
  // The connection on which to open a subscription of `range`: a learner, or
  // a voter if no learner is fresh; kNoConnection if nobody serves, or if it is better asked again
  // soon. Another one than `except`, unless that is the only one.
  virtual ConnectionId Choose(const mvcc::KeyRange& range, ConnectionId except,
                              Opening opening) = 0;
  // For a subscription whose connection's backend is not fresh any more: one to a backend that is
  // fresher, kNoConnection if there is none.
  virtual ConnectionId ChooseFresher(const mvcc::KeyRange& range, ConnectionId than) = 0;
  // Queues one frame; `frame.payload` is copied.
  virtual void Send(ConnectionId connection, const io::Frame& frame) = 0;
};

struct WatchMuxOptions {
  std::size_t ring_bytes = 16U << 20;    // of recent events, per subscription
  std::size_t rings_bytes = 256U << 20;  // of all subscriptions together
  std::uint32_t credit = 256U << 10;     // per upstream, until its window grows
  Revision cohort_revisions = 10'000;    // watchers this close together share a catch-up
  // A new subscription begins at its first watcher's start if that is at most so far back, which
  // saves a catch-up. Further back, the history would delay the watchers that join it.
  Revision near_revisions = 256;
  // A subscription that no fresher backend accepts stays at its stale one until it has made no
  // progress for so long.
  Micros stale_wait_max = 5 * kSecond;
  Micros retry_min = 10 * kMillisecond;
  Micros retry_max = kSecond;
  std::size_t catch_ups_max = 256;      // at once
  std::size_t resumed_max = 1000;       // watchers whose sinks were full, in one Poll
  std::size_t subscriptions_max = 500;  // that one Poll looks after; the others are next
  // After a backend became eligible, until subscriptions move to where new ones would go; after a
  // wider subscription came, until those inside it join it. One that comes and goes moves nobody.
  Micros rebalance_after = 3 * kSecond;
  std::size_t feeding_max = 1000;           // subscriptions that feed others
  std::size_t inner_work_max = 512U << 10;  // Feed::Distribute, in one Poll
  Micros pause_min = 0;  // that a catch-up waits for full sinks, which may be on other loops
  mvcc::EventMemory memory{};
  replica::OnCompacted on_compacted{};
  const mvcc::WatchMemory* watch_memory = nullptr;  // outlives the mux; or null
};

}  // namespace coppice::proxy
