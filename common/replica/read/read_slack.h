#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/replica/read/overlap.h"

namespace coppice::replica {

// ReadSlack says how long a client's read may wait at the ReadGate for other reads. A connection
// earns a twentieth of the time that passes, and its reads spend that. A client that reads now and
// then gets the whole kReadSlackMax. One that sends each read after the last answer gets next to
// nothing, so its rate stays. A connection that is new, or was displaced from the table, gets none.
// Pure. Thread: its loop's.
class ReadSlack {
 public:
  static constexpr Micros kTimePerSlack = 20;
  static constexpr Micros kSavedMax = 3 * kReadSlackMax;

  Micros Take(Time now, std::uint64_t connection) {
    Entry& entry = entries_[Mix64(connection) % entries_.size()];
    if (entry.connection != connection) entry = {connection, now};
    const Time from = std::max(entry.spent_until, now - kSavedMax * kTimePerSlack);
    const Micros slack = std::min((now - from) / kTimePerSlack, kReadSlackMax);
    entry.spent_until = from + slack * kTimePerSlack;
    return slack;
  }

 private:
  struct Entry {
    std::uint64_t connection = 0;
    Time spent_until = 0;
  };
  std::array<Entry, 1024> entries_{};
};

}  // namespace coppice::replica
