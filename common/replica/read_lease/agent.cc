#include "common/replica/read_lease/agent.h"

#include <algorithm>
#include <variant>

namespace coppice::replica {
namespace {

constexpr Micros kRequestsPerDuration = 4;
constexpr Micros kExtensionsPerDuration = 8;  // at most; each is passed down the whole tree

}  // namespace

void LeaseAgent::SetList(LeasedPrefixesPtr list) {
  list_ = std::move(list);
  holder_.ListChanged();
  grantor_.ListChanged();
  asked_for_ = held_lately_ = 0;
  ask_at_ = kNever;
  reads_ = totals_ = {};
}

void LeaseAgent::SetIssuer(Time now, const LeaseIssuer* issuer) {
  issuer_ = issuer;
  totals_ = {};
  // A new leader replaces the report of its earlier term, even if no node reads now.
  if (leads() && !list_->ranges.empty()) ask_at_ = now;
}

void LeaseAgent::Receive(Time now, const ToHolder& message) {
  holder_.Receive(now, message);
  if (std::holds_alternative<ReadLeaseLinkLost>(message)) asked_for_ = 0;  // so it asks again
}

void LeaseAgent::Drain() {
  draining_ = true;
  holder_.Drain();
}

void LeaseAgent::Step(Time now, const Input& in, Output& out) {
  const PrefixSet written = leads() ? issuer_->written() : 0;
  holder_.Drop(written);
  const auto lend = [&] {
    const PrefixSet recall = written | holder_.recalled();
    grantor_.Step(now, {*list_, holder_.leases(), holder_.TakeExtended(), recall}, out.down);
  };
  lend();
  const PrefixSet wanted = draining_ ? 0 : in.read_here | grantor_.wanted();
  if (leads()) {
    CreateLeases(now, wanted & ~written, in.confirmed_at);
    lend();
  }
  ForEachSlot(holder_.held() & ~held_lately_, [&](std::size_t slot) {
    if (now < holder_.leases()[slot].validity.UsableUntil()) held_lately_ |= SlotBit(slot);
  });
  if (wanted != asked_for_ || now >= ask_at_) Ask(now, wanted, in.read_here, out);
  // After the request, or a stopping node could be granted again what it has just released.
  if (const auto release = holder_.TakeRelease(grantor_.lent())) out.up.emplace_back(*release);
}

void LeaseAgent::CreateLeases(Time now, PrefixSet wanted, Time confirmed_at) {
  ForEachSlot(wanted, [&](std::size_t slot) {
    const ReadLease lease = issuer_->Create(now, slot, confirmed_at);
    const Time present = holder_.leases()[slot].validity.UsableUntil();
    if (lease.validity.UsableUntil() >= present + list_->duration / kExtensionsPerDuration) {
      holder_.Adopt(slot, lease);
    }
  });
}

void LeaseAgent::Ask(Time now, PrefixSet wanted, PrefixSet read_here, Output& out) {
  asked_for_ = wanted;
  ask_at_ = wanted == 0 ? kNever : now + list_->duration / kRequestsPerDuration;
  PrefixUses uses = std::exchange(reads_, {});
  ForEachSlot(std::exchange(held_lately_, 0) & read_here, [&](std::size_t slot) {
    uses[slot].AddHolders({slot, 1, {self_}});
  });
  grantor_.ReportUse(uses);
  if (leads()) return Report(uses, out);
  ReadLeaseRequest request{holder_.NextRequest(now), list_->version};
  ForEachSlot(wanted, [&](std::size_t slot) {
    request.wanted.push_back(std::move(uses[slot]));
    request.wanted.back().slot = slot;
  });
  out.up.emplace_back(std::move(request));
}

void LeaseAgent::Report(const PrefixUses& uses, Output& out) {
  std::vector<PrefixUse>& report = out.report.emplace();
  for (std::size_t slot = 0; slot < list_->ranges.size(); ++slot) {
    totals_[slot].slot = slot;
    totals_[slot].AddReads(uses[slot]);
    report.emplace_back(totals_[slot]).AddHolders(uses[slot]);
  }
}

Time LeaseAgent::NextDeadline() const {
  return std::min(ask_at_, grantor_.NextDeadline());
}

Time LeaseAgent::UsableUntil(std::size_t slot, Index applied) const {
  const ReadLease& lease = holder_.leases()[slot];
  return applied >= lease.index ? lease.validity.UsableUntil() : 0;
}

}  // namespace coppice::replica
