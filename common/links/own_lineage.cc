#include "common/links/own_lineage.h"

#include <utility>

namespace coppice::links {

void OwnLineage::Add(const replica::Lineage& lineage) {
  const std::lock_guard lock(mutex_);
  Advance(replica::Merged(lineage_.terms, *lineage.terms), lineage.last);
}

void OwnLineage::Committed(std::span<const EntryPtr> entries) {
  const std::lock_guard lock(mutex_);
  replica::Lineage next = lineage_;
  for (const EntryPtr& entry : entries) {
    if (entry->kind() != RecordKind::kCommand) {
      next.terms = replica::Extended(next.terms, *entry, next.last.term);
    }
    next.last = {entry->index(), entry->term()};
  }
  Advance(std::move(next.terms), next.last);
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

}  // namespace coppice::links
