#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"
#include "common/replica/read_lease/footprint.h"
#include "common/replica/read_lease/prefixes.h"
#include "common/replica/read_lease/validity.h"

namespace coppice::voter {

// LeaseAuthority is the leader's part of the read lease protocol. It decides when a lease may be
// created, and when the leases of earlier leaders are over.
//
// A new lease starts before the leader's latest confirmed ReadIndex round and lasts one duration.
// No later leader had committed anything by that start, and each waits for one duration after its
// first commit. It exists for one term. Pure. Thread: the core loop's.
class LeaseAuthority {
 public:
  struct LogState {
    Index last;           // includes everything that was proposed
    Index applied;        // the list is the one as of this entry
    Index newest_change;  // no later entry changes the list
  };

  // `last` is the log's last entry at the start of the term.
  LeaseAuthority(Time now, Index last) : leads_since_(now), unclassified_(last) {}

  // Called before and after each step of the log.
  void Observe(Time now, const LogState& log, const replica::LeasedPrefixesPtr& list);

  // --- Writes.
  replica::Footprint Classify(std::string_view payload, const mvcc::Store& store) const;
  // Changes whenever Classify may have become more precise.
  std::uint64_t generation() const { return generation_; }
  // Until then, no write with a footprint may be proposed.
  Time ClosedUntil() const { return changing_ ? kNever : old_leases_over_at_; }
  // The log's next step proposes writes with this footprint.
  void Proposing(Time now, const replica::Footprint& footprint);
  // That step has ended, and the log with `last`.
  void Proposed(Index last);
  replica::PrefixSet proposing() const { return proposing_.touches; }

  // --- Leases. `confirmed_at` is ReadGate::fresh_as_of. Returns a default lease if none may be
  // created now: the prefix has an unapplied write, or gets more than 8 writes per duration.
  replica::ReadLease Create(Time now, std::size_t slot, Time confirmed_at) const;

  const LogState& log() const { return log_; }
  // Whether writes need to be looked at.
  bool active() const { return changing_ || !list_->ranges.empty(); }

 private:
  struct Slot {
    Index written;   // no later entry touches it
    Index attached;  // no later entry attaches one of its keys to a key lease
    Time busy_until = 0;
  };

  bool classified() const { return log_.applied >= unclassified_; }

  replica::LeasedPrefixesPtr list_ = std::make_shared<const replica::LeasedPrefixes>();
  LogState log_;
  bool changing_ = false;  // the log has an unapplied change of the list
  const Time leads_since_;
  Time old_leases_over_at_ = kNever;
  Index unclassified_;  // the last entry that Classify has not seen under this list
  std::array<Slot, replica::kLeasedPrefixesMax> slots_{};
  replica::Footprint proposing_;
  std::uint64_t generation_ = 0;
};

}  // namespace coppice::voter
