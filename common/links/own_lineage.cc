#include "common/links/own_lineage.h"

#include <utility>

namespace coppice::links {

void OwnLineage::Add(const replica::Lineage& lineage) {
  const std::lock_guard lock(mutex_);
  Advance(replica::Merged(lineage_.terms, *lineage.terms), lineage.last);
  AddPredecessors(lineage.predecessors);
}

void OwnLineage::Committed(std::span<const EntryPtr> entries) {
  const std::lock_guard lock(mutex_);
  replica::Lineage next = lineage_;
  for (const EntryPtr& entry : entries) {
    if (entry->kind() != RecordKind::kCommand) {
      next.terms = replica::Extended(next.terms, *entry, next.last.term);
      AddPredecessors(replica::PredecessorsIn(*entry));
    }
    next.last = {entry->index(), entry->term()};
  }
  Advance(std::move(next.terms), next.last);
}

void OwnLineage::SetForcedFrom(std::uint64_t cluster_id) {
  if (cluster_id == 0) return;
  const std::lock_guard lock(mutex_);
  AddPredecessors({cluster_id});
}

void OwnLineage::AddTermsOf(const replica::Lineage& peer) {
  const std::lock_guard lock(mutex_);
  if (!Diverge(lineage_, peer)) Advance(replica::Merged(lineage_.terms, *peer.terms), {});
}

OwnLineage::Verdict OwnLineage::Check(Peer& peer, bool adopt) {
  const replica::Lineage& theirs = peer.lineage;
  const std::lock_guard lock(mutex_);
  const bool compared = peer.compared_own == lineage_.terms && peer.compared_peer == theirs.terms;
  if (compared ? Excludes(lineage_, theirs.last) || Excludes(theirs, lineage_.last)
               : Diverge(lineage_, theirs)) {
    has_met_foreign_ = true;
    return Verdict::kForeign;
  }
  if (!compared && IsUnverifiable(lineage_, theirs)) return Verdict::kUnverifiable;
  if (adopt) {
    Advance(compared ? lineage_.terms : replica::Merged(lineage_.terms, *theirs.terms),
            theirs.last);
  }
  AddPredecessors(theirs.predecessors);
  peer.compared_own = lineage_.terms;
  peer.compared_peer = theirs.terms;
  return Verdict::kCompatible;
}

replica::Lineage OwnLineage::Get() const {
  const std::lock_guard lock(mutex_);
  return lineage_;
}

void OwnLineage::Advance(replica::TermStartsPtr terms, replica::LogPosition last) {
  const bool later = last.index > lineage_.last.index;
  if (!later && terms == lineage_.terms) return;
  lineage_.terms = std::move(terms);
  if (later) lineage_.last = last;
  version_.fetch_add(1, std::memory_order_release);
}

// A log that is replayed later names the older predecessors, which must not replace the direct one.
void OwnLineage::AddPredecessors(const replica::Predecessors& more) {
  if (more.empty() || !replica::AddPredecessors(lineage_.predecessors, more)) return;
  if (forced_from_ == 0) forced_from_ = more.back();
  version_.fetch_add(1, std::memory_order_release);
}

}  // namespace coppice::links
