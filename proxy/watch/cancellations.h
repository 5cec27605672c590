#pragma once

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

#include "common/base/ids.h"
#include "common/replica/watch/watch_events.h"
#include "common/replica/watch/watch_wire.h"

namespace coppice::proxy {

// A Gap is history that no backend will deliver. Watchers that need it are canceled.
struct Gap {
  Revision last = 0;              // watchers whose next revision is later can go on
  Revision compact_revision = 0;  // 0: compaction is not the cause
  std::string_view reason;
  bool undeliverable = false;  // mvcc::WatchSink::OnUndeliverable
};

// Cancellations decides whether a stream that its backend has canceled is opened again. A
// compaction or an oversized revision is the same on every backend, and the latter is expensive to
// find again. Other causes, such as a damaged store, a stalled stream or too many streams, may be
// local or temporary, and are retried until several attempts in a row have made no progress. Pure.
class Cancellations {
 public:
  static constexpr int kAttemptsMax = 6;

  // `next` is the first revision that the stream has not delivered. Returns nothing for a retry.
  // The gap's reason is a view of the frame's.
  std::optional<Gap> Add(const replica::WatchCanceledFrame& frame, Revision next) {
    if (frame.compact_revision > 0) {
      const Revision last = frame.last != 0 ? std::max(frame.last, next) : INT64_MAX;
      return Gap{std::min(last, frame.compact_revision - 1), frame.compact_revision,
                 replica::kWatchCompacted};
    }
    if (std::exchange(next_, next) != next) attempts_ = 0;
    // A stream that has moved repeats revisions that another backend has delivered.
    const bool needed = frame.last == 0 || frame.last >= next;
    const bool oversized = needed && frame.reason == replica::kWatchTooLarge;
    if (!oversized && ++attempts_ < kAttemptsMax) return std::nullopt;
    attempts_ = 0;
    return Gap{std::max(next, frame.last), 0, frame.reason,
               oversized || frame.reason == replica::kWatchDamaged};
  }

 private:
  Revision next_ = 0;
  int attempts_ = 0;
};

}  // namespace coppice::proxy
