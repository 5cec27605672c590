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
#include "voter/leader/authority.h"

namespace coppice::replica {

// LeaseAgent runs the read lease protocol at one voter or learner
// (docs/internals/adr/0038-read-leases.md). Every node holds leases for itself and its children. It
// gets them from its upstream, or creates them if it leads. Pure. Thread: the core loop's.
class LeaseAgent {
 public:
  struct Input {
    PrefixSet read_here = 0;  // by this node's own clients, recently
    PrefixSet awaited = 0;    // by writes that the leader holds back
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
  void Observe(Time now, const LeaseAuthority::LogState& log);
  void Receive(Time now, const ToHolder& message);
  void Receive(Time now, FromChild from) { grantor_.Receive(now, *list_, std::move(from)); }
  void CountReads(const PrefixUse& reads) { reads_[reads.slot].AddReads(reads); }
  // Recalls what this node has lent and gives all leases back, so that no write waits for a node
  // that is stopping.
  void Drain();
  // After Drain: whether a Step has output the last release.
  bool drained() const { return holder_.recalled() == 0; }

  void Step(Time now, const Input& in, Output& out);
  Time NextDeadline(Time now) const;

  // Until when the lease of that slot lets this node serve reads, having applied `applied`.
  Time UsableUntil(std::size_t slot, Index applied) const;
  // At the leader: the prefixes that a write may touch now. The next Step, which must come before
  // the write is proposed, ends the leader's own lease.
  PrefixSet Writable(Time now) const;
  PrefixSet held() const { return holder_.held(); }
  PrefixSet wanted() const { return asked_for_; }
  LeaseAuthority& authority() { return authority_; }
  const LeaseAuthority& authority() const { return authority_; }

 private:
  void CreateLeases(Time now, PrefixSet wanted, Time confirmed_at);
  void Ask(Time now, PrefixSet wanted, PrefixSet read_here, Output& out);
  void Report(const PrefixUses& uses, Output& out);

  const NodeId self_;
  LeasedPrefixesPtr list_ = std::make_shared<const LeasedPrefixes>();
  LeaseHolder holder_;
  LeaseGrantor grantor_;
  LeaseAuthority authority_;
  PrefixSet asked_for_ = 0;
  Time ask_at_ = kNever;
  PrefixSet held_lately_ = 0;  // since the last request
  PrefixUses reads_{};         // likewise
  PrefixUses totals_{};        // for the report
  bool draining_ = false;
};

}  // namespace coppice::replica
