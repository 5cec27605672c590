#pragma once

#include <cstdint>
#include <optional>

#include "common/base/ids.h"
#include "common/base/time.h"

namespace coppice::voter {

// LogBudget bounds the size of a voter's log (docs/internals/adr/0024-snapshots.md). Entries that
// the store has flushed are retained for lagging nodes, up to a limit in bytes and only while the
// disk has room. Pure.
class LogBudget {
 public:
  struct Options {
    // Retained if the limits allow it: so many entries, and so many bytes.
    std::uint64_t entries_kept = 0;
    std::uint64_t bytes_kept = 0;
    std::uint64_t quota_bytes = 0;
  };
  struct Input {
    Index last;
    Index applied;
    Index flushed;
    std::uint64_t log_bytes = 0;
    std::uint64_t free_bytes = UINT64_MAX;   // on the log's disk
    std::uint64_t store_bytes = UINT32_MAX;  // what a snapshot would transfer
  };
  // The arguments of RaftDriver::DropLog.
  struct Drop {
    Index through;
    std::uint64_t bytes_kept = 0;
  };

  explicit LogBudget(const Options& options) : options_(options) {}

  // Whether to call Step: after each flush, and a few times a second.
  bool IsDue(Time now, Index flushed) const { return now >= next_ || flushed != flushed_; }
  std::optional<Drop> Step(Time now, const Input& input);
  Index flush_through() const { return flush_through_; }  // as in node::Log::Standing

 private:
  const Options options_;
  Time next_ = 0;
  Index flushed_;
  Index flush_through_;
  bool was_over_ = false;  // by a whole segment
};

}  // namespace coppice::voter
