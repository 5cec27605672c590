#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "common/base/time.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/read_lease/prefixes.h"
#include "common/replica/read_lease/validity.h"

namespace coppice::replica {

// LeaseHolder keeps the read leases that this node has, and its side of the conversation with its
// upstream. A grant counts from before its request was sent. Leases outlive the connection, because
// their grantor then waits for them to expire. Pure. Thread: the core loop's.
class LeaseHolder {
 public:
  void Receive(Time now, const ToHolder& message);
  // Takes the lease if it lasts longer than the present one.
  void Adopt(std::size_t slot, const ReadLease& lease);
  void Drop(PrefixSet prefixes);
  // Slots change their meaning with the list, so leases and requests end with it.
  void ListChanged();
  // Releases every lease, including those that are granted later. No request for one may follow.
  void Drain();

  // Returns the ID for a request that is sent after `now`.
  std::uint64_t NextRequest(Time now);
  // Returns what is owed to the upstream. `lent` has the prefixes that children may still use.
  std::optional<ReadLeaseRelease> TakeRelease(PrefixSet lent);
  // Returns whether a lease was adopted since the last call.
  bool TakeExtended() { return std::exchange(extended_, false); }

  const ReadLeaseSlots& leases() const { return leases_; }
  PrefixSet held() const { return held_; }          // some may have expired
  PrefixSet recalled() const { return recalled_; }  // and not released yet

 private:
  struct Asked {
    std::uint64_t id = 0;
    Time at = 0;
  };

  void OnGrant(Time now, const ReadLeaseGrant& grant);
  void GiveUp(PrefixSet prefixes);

  ReadLeaseSlots leases_{};
  PrefixSet held_ = 0;
  PrefixSet recalled_ = 0;        // disjoint from held_
  std::array<Asked, 8> asked_{};  // the latest requests on this connection, by ID modulo 8
  std::uint64_t last_request_ = 0;
  std::uint64_t epoch_ = 0;  // of the upstream's last message
  bool must_answer_ = false;
  bool extended_ = false;
  bool draining_ = false;
};

}  // namespace coppice::replica
