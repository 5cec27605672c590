#pragma once

#include <cstdint>
#include <deque>
#include <span>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "voter/sync_times.h"

namespace coppice::voter {

// ApplyBacklog measures the committed entries that a voter has not applied yet: their size, and how
// long they wait (docs/internals/adr/0060-slow-voters.md). Waits are rounded down to a tenth of the
// election timeout, so they stay 0 on a healthy voter. Pure.
class ApplyBacklog {
 public:
  explicit ApplyBacklog(Micros election_timeout);

  void Committed(Time now, std::span<const EntryPtr> entries);
  void Applied(Time now, Index index);  // also for a snapshot

  std::uint64_t bytes() const { return committed_bytes_ - applied_bytes_; }
  std::uint64_t applied_bytes() const { return applied_bytes_; }  // since the start
  // The longest recent wait, including a running one.
  Micros RecentMax(Time now) const { return waits_.RecentMax(now); }
  // The latest wait, if all waits have been slow for two election timeouts; otherwise 0.
  Micros LastingWait(Time now) const;

 private:
  struct Batch {
    Index last;
    Time committed_at = 0;
    std::uint64_t bytes = 0;
  };
  // Consecutive batches that were applied slowly.
  struct SlowRun {
    Time began = kNever;
    Time ended = 0;
    Micros last_wait = 0;
  };

  bool RunLasts(Time now) const { return now - run_.ended < SyncTimes::kRemembered; }

  const Micros election_timeout_;
  std::deque<Batch> batches_;
  std::uint64_t committed_bytes_ = 0;
  std::uint64_t applied_bytes_ = 0;
  SyncTimes waits_;
  SlowRun run_;
};

}  // namespace coppice::voter
