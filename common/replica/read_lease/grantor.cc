#include "common/replica/read_lease/grantor.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>

namespace coppice::replica {
namespace {

constexpr Micros kBarredDurations = 5;

}  // namespace

void LeaseGrantor::Receive(Time now, const LeasedPrefixes& list, FromChild from) {
  if (auto* request = std::get_if<ReadLeaseRequest>(&from.message)) {
    Child& child = children_[from.child];
    child.request = std::move(*request);
    child.asked_at = now;
    child.node = from.node;
    if (!from.name.empty()) child.name = std::move(from.name);
    changed_ = true;
    if (child.request.version != list.version) return;
    for (const PrefixUse& use : child.request.wanted) reads_[use.slot].AddReads(use);
    return;
  }
  const auto found = children_.find(from.child);
  if (found == children_.end()) return;
  changed_ = true;
  if (const auto* release = std::get_if<ReadLeaseRelease>(&from.message)) {
    return Release(*release, found->second);
  }
  found->second.connected = false;
}

void LeaseGrantor::Release(const ReadLeaseRelease& release, Child& child) {
  if (release.epoch >= child.unanswered) child.unanswered = 0;
  ForEachSlot(release.prefixes & child.granted, [&](std::size_t slot) {
    if (child.records[slot].epoch > release.epoch) return;  // it crossed a newer grant
    child.records[slot] = {};
    child.granted &= ~SlotBit(slot);
  });
  child.recalled &= child.granted;
}

// The records stay. They are over in true time, and waiting for them does no harm.
void LeaseGrantor::ListChanged() {
  reads_ = {};
  changed_ = true;
}

void LeaseGrantor::Step(Time now, const Offer& offer, std::vector<ToChild>& out) {
  const bool news = std::exchange(changed_, false) || offer.extended;
  if (!news && now < deadline_ && (offer.recall & unrecalled_) == 0) return;
  wanted_ = lent_ = unrecalled_ = 0;
  deadline_ = kNever;
  const auto has_ended = [now](const auto& bar) { return now >= bar.second; };
  std::erase_if(barred_nodes_, has_ended);
  std::erase_if(barred_names_, has_ended);
  for (auto at = children_.begin(); at != children_.end();) {
    auto& [id, child] = *at;
    Expire(now, offer.list, child);
    Recall(now, offer.recall, id, child, out);
    ReadLeaseGrant grant = Grant(now, offer.leases, child);
    if (!grant.items.empty()) out.push_back({id, std::move(grant)});
    wanted_ |= child.wanted;
    lent_ |= child.granted;
    unrecalled_ |= child.granted & ~child.recalled;
    at = child.connected || child.granted != 0 ? std::next(at) : children_.erase(at);
  }
}

void LeaseGrantor::Expire(Time now, const LeasedPrefixes& list, Child& child) {
  ForEachSlot(child.granted, [&](std::size_t slot) {
    Record& record = child.records[slot];
    if (now < record.over_at) {
      deadline_ = std::min(deadline_, record.over_at);
      return;
    }
    if (child.unanswered != 0 && now - child.unanswered_since >= list.duration / 4) {
      const Time until = now + kBarredDurations * list.duration;
      barred_nodes_[child.node] = until;
      if (!child.name.empty()) barred_names_[child.name] = until;
    }
    record = {};
    child.granted &= ~SlotBit(slot);
  });
  child.recalled &= child.granted;
  // A request that is not repeated lapses, or a node that hangs would hold its leases for ever.
  const Time lapses_at = child.asked_at + list.duration * 3 / 4;
  child.wanted = 0;
  if (!child.connected || now >= lapses_at || child.request.version != list.version) return;
  for (const PrefixUse& use : child.request.wanted) child.wanted |= SlotBit(use.slot) & list.All();
  deadline_ = std::min(deadline_, lapses_at);
}

bool LeaseGrantor::IsBarred(const Child& child) const {
  return barred_nodes_.contains(child.node) || barred_names_.contains(child.name);
}

void LeaseGrantor::Recall(Time now, PrefixSet prefixes, std::uint64_t id, Child& child,
                          std::vector<ToChild>& out) {
  const PrefixSet due = prefixes & child.granted & ~child.recalled;
  if (due == 0) return;
  child.recalled |= due;
  ++child.epoch;
  if (child.unanswered == 0) {
    child.unanswered = child.epoch;
    child.unanswered_since = now;
  }
  if (child.connected) out.push_back({id, ReadLeaseRecall{child.epoch, due}});
}

ReadLeaseGrant LeaseGrantor::Grant(Time now, const ReadLeaseSlots& leases, Child& child) {
  ReadLeaseGrant grant{child.epoch + 1, child.request.id};
  if (IsBarred(child)) return grant;
  ForEachSlot(child.wanted & ~child.recalled, [&](std::size_t slot) {
    const ReadLease& lease = leases[slot];
    Record& record = child.records[slot];
    const Time source_until = lease.validity.UsableUntil();
    if (source_until <= std::max(now, record.source_until)) return;
    const Validity validity = lease.validity.CountedFrom(child.asked_at);
    if (validity.UsableUntil() <= now) return;
    record = {grant.epoch, std::max(record.over_at, validity.OverAt()), source_until};
    child.granted |= SlotBit(slot);
    deadline_ = std::min(deadline_, record.over_at);
    grant.items.push_back({slot, lease.index, validity.length});
  });
  if (!grant.items.empty()) child.epoch = grant.epoch;
  return grant;
}

void LeaseGrantor::ReportUse(PrefixUses& uses) {
  for (const auto& [id, child] : children_) {
    for (const PrefixUse& use : child.request.wanted) {
      if ((child.wanted & SlotBit(use.slot)) != 0) uses[use.slot].AddHolders(use);
    }
  }
  for (std::size_t slot = 0; slot < uses.size(); ++slot) uses[slot].AddReads(reads_[slot]);
  reads_ = {};
}

}  // namespace coppice::replica
