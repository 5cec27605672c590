#include "common/node/core/enrollment.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/replica/lineage.h"

namespace coppice::node {
namespace {

// Between two looks, each of which goes over all nodes.
constexpr Micros kPause = 50 * kMillisecond;

}  // namespace

void Enrollment::Received(Time now, const replica::RenewBundle& bundle) {
  if (versions_) versions_->Received(now, bundle);
  if (keeper_.leading()) return keeper_.Received(now, bundle, changes_);
  renewer_.Received(now, bundle);
  next_ = std::min(next_, renewer_.NextDeadline());
}

void Enrollment::WayChanged(Time now, const Log& log) {
  renewer_.SetOwn(log.Own());
  renewer_.UpstreamChanged(now);
  next_ = 0;
}

void Enrollment::Step(Time now, const Log& log, Log::Input& to_log) {
  if (const Log::Standing standing = log.standing(); standing.leads) {
    keeper_.BecomeLeader(now);
    if (to_log.round_confirmed != 0) keeper_.Confirmed(to_log.round_confirmed);
    if (!versions_ || versions_->term() != standing.term) {
      versions_.emplace(standing.leader, standing.term);
      next_ = 0;
    }
  } else if (keeper_.leading()) {
    keeper_.StepDown();
    versions_.reset();
    changes_.clear();
  }
  if (now >= next_) {
    const bool has_way = log.HasWay();
    replica::RenewBundle due = has_way ? renewer_.Take(now) : replica::RenewBundle();
    if (keeper_.leading()) {
      Received(now, due);
      keeper_.Expire(now, changes_);
    } else {
      to_log.renewals = std::move(due);
    }
    looked_at_ = now;
    next_ = std::max(now + kPause,
                     std::min(keeper_.NextDeadline(), has_way ? renewer_.NextDeadline() : kNever));
  }
  std::move(changes_.begin(), changes_.end(), std::back_inserter(to_log.registry));
  changes_.clear();
}

void Enrollment::StepVersion(Time now, const Facts& facts, Term applied_term,
                             const links::OwnLineage& lineage, Log::Input& to_log) {
  keeper_.SetMembership(facts.membership);
  while (!unlisted_.empty() && unlisted_.front()->to <= facts.registry_version) {
    for (const NodeId id : unlisted_.front()->nodes) {
      if (versions_) versions_->NodeChanged(id);
    }
    unlisted_.pop_front();
  }
  if (!versions_ || versions_->term() != applied_term || facts.members == nullptr) return;
  auto proposal = versions_->Step(now, *facts.version, *facts.members);
  if (!proposal) return;
  replica::AttachPredecessors(*proposal, lineage.Get().predecessors);
  to_log.registry.push_back(std::move(*proposal));
}

void Enrollment::Applied(const Entry& last, const replica::RegistryChangesPtr& changes) {
  if (changes != nullptr) unlisted_.push_back(changes);
  if (!versions_) return;
  if (last.kind() == RecordKind::kControl) versions_->Applied(last.payload());
  if (last.kind() == RecordKind::kConfiguration) versions_->MembersChanged();
}

void Enrollment::StateChanged() {
  next_ = std::min(next_, looked_at_ + kPause);  // a node that has joined may expire the soonest
  if (versions_) versions_->Changed();
}

void Enrollment::SetDowngrade(MinorVersion target) {
  if (versions_) versions_->SetDowngrade(target);
}

Time Enrollment::NextDeadline(Term applied_term) const {
  if (!changes_.empty()) return 0;
  const bool keeps_version = versions_ && versions_->term() == applied_term;
  return std::min(next_, keeps_version ? versions_->NextDeadline() : kNever);
}

}  // namespace coppice::node
