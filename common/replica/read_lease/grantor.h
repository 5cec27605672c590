#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/read_lease/prefixes.h"
#include "common/replica/read_lease/validity.h"

namespace coppice::replica {

using PrefixUses = std::array<PrefixUse, kLeasedPrefixesMax>;  // by slot

// LeaseGrantor lends this node's read leases to its children, and recalls them. Only a release on
// the same connection or expiry ends a grant; a disconnect does not. A child that leaves a recall
// unanswered until then gets no grant for five durations, on any connection. The bar applies to its
// node ID and to its name, which a learner keeps when it restarts without its data.
// Pure. Thread: the core loop's.
// Invariant: in true time, no grant ends later than the lease that it was made from.
class LeaseGrantor {
 public:
  struct Offer {
    const LeasedPrefixes& list;
    const ReadLeaseSlots& leases;
    bool extended = false;  // one of them is new since the last step
    PrefixSet recall = 0;   // this node has no lease for these
  };

  // `now` was read after the message arrived.
  void Receive(Time now, const LeasedPrefixes& list, FromChild from);
  void ListChanged();
  // Takes constant time unless something has changed.
  void Step(Time now, const Offer& offer, std::vector<ToChild>& out);
  Time NextDeadline() const { return deadline_; }
  // Adds the children's holders, and their reads since the last call.
  void ReportUse(PrefixUses& uses);

  // As of the last step:
  PrefixSet wanted() const { return wanted_; }
  PrefixSet lent() const { return lent_; }

 private:
  struct Record {
    std::uint64_t epoch = 0;  // of the last grant
    Time over_at = 0;         // of all grants
    Time source_until = 0;    // of the lease that the last one was made from
  };
  struct Child {
    NodeId node;
    std::string name;
    ReadLeaseRequest request;
    Time asked_at = 0;
    PrefixSet wanted = 0;
    std::array<Record, kLeasedPrefixesMax> records{};
    PrefixSet granted = 0;
    PrefixSet recalled = 0;  // a subset of `granted`
    std::uint64_t epoch = 0;
    std::uint64_t unanswered = 0;  // the epoch of the oldest recall without an answer; 0: none
    Time unanswered_since = 0;
    bool connected = true;
  };

  static void Release(const ReadLeaseRelease& release, Child& child);
  void Expire(Time now, const LeasedPrefixes& list, Child& child);
  bool IsBarred(const Child& child) const;
  static void Recall(Time now, PrefixSet prefixes, std::uint64_t id, Child& child,
                     std::vector<ToChild>& out);
  ReadLeaseGrant Grant(Time now, const ReadLeaseSlots& leases, Child& child);

  std::map<std::uint64_t, Child> children_;
  // Until when; a step removes those that have ended.
  std::map<NodeId, Time> barred_nodes_;
  std::map<std::string, Time> barred_names_;
  PrefixUses reads_{};
  PrefixSet wanted_ = 0;
  PrefixSet lent_ = 0;
  PrefixSet unrecalled_ = 0;  // lent, and not recalled from some child
  Time deadline_ = kNever;
  bool changed_ = false;
};

}  // namespace coppice::replica
