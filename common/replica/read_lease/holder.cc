#include "common/replica/read_lease/holder.h"

#include <variant>

#include "common/base/mutant.h"

namespace coppice::replica {

void LeaseHolder::Receive(Time now, const ToHolder& message) {
  if (const auto* grant = std::get_if<ReadLeaseGrant>(&message)) return OnGrant(now, *grant);
  if (const auto* recall = std::get_if<ReadLeaseRecall>(&message)) {
    epoch_ = recall->epoch;
    must_answer_ = true;
    return GiveUp(recall->prefixes);
  }
  asked_ = {};
  epoch_ = 0;
  recalled_ = 0;
  must_answer_ = false;
}

void LeaseHolder::OnGrant(Time now, const ReadLeaseGrant& grant) {
  epoch_ = grant.epoch;
  const std::uint64_t request = COPPICE_MUTANT(kAcceptLateGrant) ? last_request_ : grant.request;
  const Asked& asked = asked_[request % asked_.size()];
  if (request == 0 || asked.id != request) return;
  const Time from = COPPICE_MUTANT(kLeaseFromReceipt) ? now : asked.at;
  for (const ReadLeaseGrant::Item& item : grant.items) {
    Adopt(item.slot, {item.index, {from, item.length}});
  }
  if (draining_) GiveUp(held_);
}

void LeaseHolder::Adopt(std::size_t slot, const ReadLease& lease) {
  if (lease.validity.UsableUntil() <= leases_[slot].validity.UsableUntil()) return;
  leases_[slot] = lease;
  held_ |= SlotBit(slot);
  recalled_ &= ~SlotBit(slot);  // the upstream has stopped waiting
  extended_ = true;
}

void LeaseHolder::Drop(PrefixSet prefixes) {
  ForEachSlot(prefixes & held_, [this](std::size_t slot) { leases_[slot] = {}; });
  held_ &= ~prefixes;
}

void LeaseHolder::GiveUp(PrefixSet prefixes) {
  Drop(prefixes);
  recalled_ |= prefixes;
}

void LeaseHolder::ListChanged() {
  Drop(kEverySlot);
  asked_ = {};
}

void LeaseHolder::Drain() {
  draining_ = true;
  GiveUp(last_request_ == 0 ? held_ : kEverySlot);  // any grant may be on its way
}

std::uint64_t LeaseHolder::NextRequest(Time now) {
  ++last_request_;
  asked_[last_request_ % asked_.size()] = {last_request_, now};
  return last_request_;
}

std::optional<ReadLeaseRelease> LeaseHolder::TakeRelease(PrefixSet lent) {
  const PrefixSet unused = COPPICE_MUTANT(kReleaseBeforeChildren) ? recalled_ : recalled_ & ~lent;
  if (!std::exchange(must_answer_, false) && unused == 0) return std::nullopt;
  recalled_ &= ~unused;
  return ReadLeaseRelease{draining_ ? kEveryEpoch : epoch_, unused};
}

}  // namespace coppice::replica
