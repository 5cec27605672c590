#include "voter/leader/registry_keeper.h"

#include <algorithm>

#include "common/replica/registry/registry_renewer.h"

namespace coppice::voter {
namespace {

using replica::Registration;

constexpr Micros kRegistryRetry = 1 * kSecond;          // a proposal may be lost with a leader
constexpr Micros kExpireInterval = 500 * kMillisecond;  // a look at every node there is
// How long a round vouches for the quorum. An idle leader starts one every second.
constexpr Micros kConfirmedFor = 1500 * kMillisecond;

// A node counts as stopped once it has missed two heartbeats, allowing for their relays.
Micros SilenceOfStopped(const Registration& node) {
  return node.ttl * 2 / replica::kRenewalsPerTtl + 2 * replica::kRenewBundle;
}

}  // namespace

void RegistryKeeper::Confirmed(Time sent_at) {
  excused_ += sent_at - CountedUntil(sent_at);
  confirmed_at_ = std::max(confirmed_at_, sent_at);
}

Time RegistryKeeper::CountedUntil(Time now) const {
  return std::min(now, confirmed_at_ + kConfirmedFor);
}

void RegistryKeeper::Received(Time now, const replica::RenewBundle& bundle,
                              std::vector<std::string>& propose) {
  const Time arrived = CountedUntil(now) - excused_;
  for (const replica::Renewal& renewal : bundle.renewals) {
    const replica::Registry::Node* node = registry_.Find(renewal.id);
    if (node == nullptr || node->registration.boot != renewal.boot) continue;
    Time& heard = heard_[renewal.id];
    heard = std::max(heard, arrived - renewal.age);
  }
  for (const Registration& join : bundle.joins) {
    if (!registry_.WhyRefused(join).empty() || NameIsInUse(now, join)) continue;
    heard_[join.id] = arrived;
    ProposeJoin(now, join, propose);
  }
}

void RegistryKeeper::ProposeJoin(Time now, const Registration& join,
                                 std::vector<std::string>& propose) {
  const replica::Registry::Node* const node = registry_.Find(join.id);
  if (node != nullptr && node->registration == join) return;
  Proposed& proposed = proposed_[join.id];
  if (proposed.registration == join && now < proposed.retry_at) return;
  propose.push_back(EncodeRegistryChange(replica::RegistryJoin{join}));
  proposed = {join, now + kRegistryRetry};
}

// Voters are exempt: the membership decides who they are.
bool RegistryKeeper::NameIsInUse(Time now, const Registration& join) const {
  if (join.role == NodeRole::kVoter) return false;
  if (const Registration* const rival = RivalOf(registry_, join); rival != nullptr) {
    const bool removed = rival->role == NodeRole::kVoter && membership_ != nullptr &&
                         membership_->HasRemoved(rival->id);
    if (!removed && CountedUntil(now) < LastHeard(rival->id) + SilenceOfStopped(*rival))
      return true;
  }
  return std::any_of(proposed_.begin(), proposed_.end(), [&](const auto& item) {
    const auto& [id, proposed] = item;
    return id != join.id && proposed.registration.name == join.name && now < proposed.retry_at &&
           registry_.Find(id) == nullptr;
  });
}

Time RegistryKeeper::LastHeard(NodeId id) const {
  const auto heard = heard_.find(id);
  return excused_ + (heard == heard_.end() ? since_ : std::max(heard->second, since_));
}

Time RegistryKeeper::Deadline(NodeId id, const replica::Registry::Node& node) const {
  const auto expiring = expiring_.find(id);
  const Time again = expiring == expiring_.end() ? 0 : expiring->second;
  return std::max(LastHeard(id) + node.registration.ttl, again);
}

void RegistryKeeper::Expire(Time now, std::vector<std::string>& propose) {
  if (now < expire_at_) return;
  expire_at_ = now + kExpireInterval;
  for (const auto& [id, node] : registry_.nodes()) {
    if (Deadline(id, node) > CountedUntil(now)) continue;
    expiring_[id] = now + kRegistryRetry;
    propose.push_back(EncodeRegistryChange(replica::RegistryExpire{id, node.version}));
  }
  const auto gone = [&](const auto& item) { return registry_.Find(item.first) == nullptr; };
  std::erase_if(expiring_, gone);
  std::erase_if(proposed_, [&](const auto& item) { return item.second.retry_at <= now; });
  std::erase_if(heard_,
                [&](const auto& item) { return gone(item) && !proposed_.contains(item.first); });
}

void RegistryKeeper::Step(Time now, std::vector<std::string>& propose) {
  if (now < next_step_) return;
  Expire(now, propose);
  stepped_at_ = now;
  next_step_ = std::max(now + kStepPause, NextDeadline());
}

Time RegistryKeeper::NextDeadline() const {
  Time next = kNever;
  for (const auto& [id, node] : registry_.nodes()) next = std::min(next, Deadline(id, node));
  return next;
}

}  // namespace coppice::voter
