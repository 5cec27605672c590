#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/read_lease/grantor.h"
#include "common/replica/read_lease/holder.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/read_lease/prefixes.h"

namespace coppice::replica {

// LeaseIssuer is the source of leases at the leader. It exists for one term.
class LeaseIssuer {
 public:
  virtual ~LeaseIssuer() = default;
  // Returns a default lease if none may be created now. `confirmed_at` is ReadGate::fresh_as_of.
  virtual ReadLease Create(Time now, std::size_t slot, Time confirmed_at) const = 0;
  // The prefixes of the writes that are held back or about to be proposed.
  virtual PrefixSet written() const = 0;
};

// LeaseAgent runs the read lease protocol at one voter or learner
// (docs/internals/adr/0038-read-leases.md). Every node holds leases for itself and its children. It
// gets them from its upstream, or creates them if it leads. Pure. Thread: the core loop's.
class LeaseAgent {
 public:
  struct Input {
    PrefixSet read_here = 0;  // by this node's own clients, recently
    Time confirmed_at = 0;    // ReadGate::fresh_as_of
  };
  // Readers must stop using what UsableUntil no longer covers before these are sent.
  struct Output {
    std::vector<ToGrantor> up;
    std::vector<ToChild> down;
    // At the leader: by slot, the present holders and the reads since its term or the list began.
    std::optional<std::vector<PrefixUse>> report;
  };

  explicit LeaseAgent(NodeId self) : self_(self) {}

  void SetList(LeasedPrefixesPtr list);
  void SetIssuer(Time now, const LeaseIssuer* issuer);  // null unless this node leads
  void Receive(Time now, const ToHolder& message);
  void Receive(Time now, FromChild from) { grantor_.Receive(now, *list_, std::move(from)); }
  void CountReads(const PrefixUse& reads) { reads_[reads.slot].AddReads(reads); }
  // Recalls what this node has lent and gives all leases back, so that no write waits for a node
  // that is stopping.
  void Drain();
  // After Drain: whether a Step has output the last release.
  bool drained() const { return holder_.recalled() == 0; }

  void Step(Time now, const Input& in, Output& out);
  Time NextDeadline() const;

  // Until when the lease of that slot lets this node serve reads, having applied `applied`.
  Time UsableUntil(std::size_t slot, Index applied) const;
  // No write may touch these. For any other, a Step must first end the leader's own lease.
  PrefixSet lent() const { return grantor_.lent(); }
  PrefixSet held() const { return holder_.held(); }
  PrefixSet wanted() const { return asked_for_; }
  bool leads() const { return issuer_ != nullptr; }

 private:
  void CreateLeases(Time now, PrefixSet wanted, Time confirmed_at);
  void Ask(Time now, PrefixSet wanted, PrefixSet read_here, Output& out);
  void Report(const PrefixUses& uses, Output& out);

  const NodeId self_;
  LeasedPrefixesPtr list_ = std::make_shared<const LeasedPrefixes>();
  LeaseHolder holder_;
  LeaseGrantor grantor_;
  const LeaseIssuer* issuer_ = nullptr;
  PrefixSet asked_for_ = 0;
  Time ask_at_ = kNever;
  PrefixSet held_lately_ = 0;  // since the last request
  PrefixUses reads_{};         // likewise
  PrefixUses totals_{};        // for the report
  bool draining_ = false;
};

}  // namespace coppice::replica
