#include "common/replica/registry/registry_renewer.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kProposeAgain = 1 * kSecond;           // a proposal may be lost with a leader
constexpr Micros kExpireInterval = 500 * kMillisecond;  // a look at every node there is
constexpr Micros kJoinInterval = 500 * kMillisecond;
constexpr Micros kJoinBundle = 10 * kMillisecond;  // joins are urgent, renewals are not
constexpr Micros kRenewBundle = 500 * kMillisecond;
// How long a round vouches for the quorum. An idle leader starts one every second.
constexpr Micros kConfirmedFor = 1500 * kMillisecond;
constexpr int kRenewalsPerTtl = 4;
constexpr std::size_t kBundleNodesMax = 4096;
constexpr std::size_t kBundleNamespaceUrlsMax = 32768;  // a join that is dropped is sent again

// A node counts as stopped once it has missed two heartbeats, allowing for their relays.
Micros SilenceOfStopped(const Registration& node) {
  return node.ttl * 2 / kRenewalsPerTtl + 2 * kRenewBundle;
}

// Whether `join` listens where `holder` did, which shows that `holder` has stopped. Loopback
// addresses show that only in a cluster on one host.
bool TakesOverAddresses(const Registry& registry, const Registration& join,
                        const Registration& holder) {
  if (join.client_urls != holder.client_urls || join.peer_urls != holder.peer_urls ||
      join.metrics_url != holder.metrics_url || join.namespace_urls != holder.namespace_urls) {
    return false;
  }
  const auto is_local = [](const auto& node) { return HasOnlyLocalUrls(node.second.registration); };
  return !HasOnlyLocalUrls(join) ||
         std::all_of(registry.nodes().begin(), registry.nodes().end(), is_local);
}

// Returns the other node that has the name of `join` and may still be running, or null.
const Registration* RivalOf(const Registry& registry, const Registration& join) {
  const Registry::Node* const node = registry.FindNamesake(join.name, join.id);
  if (node == nullptr || TakesOverAddresses(registry, join, node->registration)) return nullptr;
  return &node->registration;
}

}  // namespace

void RegistryKeeper::BecomeLeader(Time now) {
  if (leading_) return;
  leading_ = true;
  since_ = confirmed_at_ = now;
  excused_ = 0;
}

void RegistryKeeper::Confirmed(Time sent_at) {
  excused_ += sent_at - CountedUntil(sent_at);
  confirmed_at_ = std::max(confirmed_at_, sent_at);
}

Time RegistryKeeper::CountedUntil(Time now) const {
  return std::min(now, confirmed_at_ + kConfirmedFor);
}

void RegistryKeeper::StepDown() {
  leading_ = false;
  heard_.clear();
  proposed_.clear();
  expiring_.clear();
  expire_at_ = 0;
}

void RegistryKeeper::Received(Time now, const RenewBundle& bundle,
                              std::vector<std::string>& propose) {
  if (!leading_) return;
  const Time arrived = CountedUntil(now) - excused_;
  for (const Renewal& renewal : bundle.renewals) {
    const Registry::Node* node = registry_.Find(renewal.id);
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
  const Registry::Node* const node = registry_.Find(join.id);
  if (node != nullptr && node->registration == join) return;
  Proposed& proposed = proposed_[join.id];
  if (proposed.registration == join && now < proposed.retry_at) return;
  propose.push_back(EncodeRegistryChange(RegistryJoin{join}));
  proposed = {join, now + kProposeAgain};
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

Time RegistryKeeper::Deadline(NodeId id, const Registry::Node& node) const {
  const auto expiring = expiring_.find(id);
  const Time again = expiring == expiring_.end() ? 0 : expiring->second;
  return std::max(LastHeard(id) + node.registration.ttl, again);
}

void RegistryKeeper::Expire(Time now, std::vector<std::string>& propose) {
  if (!leading_ || now < expire_at_) return;
  expire_at_ = now + kExpireInterval;
  for (const auto& [id, node] : registry_.nodes()) {
    if (Deadline(id, node) > CountedUntil(now)) continue;
    expiring_[id] = now + kProposeAgain;
    propose.push_back(EncodeRegistryChange(RegistryExpire{id, node.version}));
  }
  const auto gone = [&](const auto& item) { return registry_.Find(item.first) == nullptr; };
  std::erase_if(expiring_, gone);
  std::erase_if(proposed_, [&](const auto& item) { return item.second.retry_at <= now; });
  std::erase_if(heard_,
                [&](const auto& item) { return gone(item) && !proposed_.contains(item.first); });
}

Time RegistryKeeper::NextDeadline() const {
  if (!leading_) return kNever;
  Time next = kNever;
  for (const auto& [id, node] : registry_.nodes()) next = std::min(next, Deadline(id, node));
  return next;
}

void RegistryRenewer::SetOwn(Registration own) {
  SeparateNamespaces(own);
  if (has_own_ && own == own_) return;
  own_ = std::move(own);
  has_own_ = true;
  own_sent_at_ = 0;
}

void RegistryRenewer::UpstreamChanged(Time /*now*/) {
  own_sent_at_ = 0;
}

void RegistryRenewer::Received(Time now, const RenewBundle& bundle) {
  for (const Renewal& renewal : bundle.renewals) {
    if (renewals_.size() >= kBundleNodesMax && !renewals_.contains(renewal.id)) continue;
    Heard& heard = renewals_[renewal.id];
    if (renewal.boot < heard.boot) continue;
    heard = {renewal.boot, std::max(heard.at, now - renewal.age), renewal.version,
             renewal.unverified};
    bundle_due_ = std::min(bundle_due_, now + kRenewBundle);
  }
  for (const Registration& join : bundle.joins) {
    if (joins_.size() >= kBundleNodesMax && !joins_.contains(join.id)) continue;
    if (join_urls_ + join.namespace_urls.size() > kBundleNamespaceUrlsMax) continue;
    join_urls_ += join.namespace_urls.size();
    joins_[join.id] = join;
    bundle_due_ = std::min(bundle_due_, now + kJoinBundle);
  }
}

bool RegistryRenewer::Registered() const {
  const Registry::Node* node = registry_.Find(own_.id);
  if (node == nullptr) return false;
  const Registration& record = node->registration;  // its url_fragments do not count
  return record.basics() == own_.basics() && record.zone == own_.zone &&
         record.read_defaults == own_.read_defaults && record.namespace_urls == own_.namespace_urls;
}

std::string RegistryRenewer::Refused() const {
  if (!has_own_) return {};
  const Registration* const rival = RivalOf(registry_, own_);
  if (rival == nullptr || registry_.FindBan(own_.id) != nullptr) return registry_.WhyRefused(own_);
  return fmt::format(
      "the name \"{}\" is in use by node {:x}. Give each node its own --name; this one retries, "
      "and "
      "joins if the other has stopped",
      own_.name, rival->id.value());
}

Time RegistryRenewer::OwnDue() const {
  if (!has_own_ || registry_.FindBan(own_.id) != nullptr) return kNever;
  if (own_sent_at_ == 0) return 0;
  return own_sent_at_ + (Registered() ? own_.ttl / kRenewalsPerTtl : kJoinInterval);
}

Time RegistryRenewer::NextDeadline() const {
  return std::min(OwnDue(), bundle_due_);
}

RenewBundle RegistryRenewer::Take(Time now) {
  RenewBundle bundle;
  if (now < NextDeadline()) return bundle;
  if (OwnDue() <= now) {
    if (Registered()) {
      bundle.renewals.push_back({own_.id, own_.boot, 0});
    } else {
      bundle.joins.push_back(own_);
    }
    own_sent_at_ = now;
  }
  for (const auto& [id, heard] : renewals_) {
    bundle.renewals.push_back(
        {id, heard.boot, std::max<Micros>(0, now - heard.at), heard.version, heard.unverified});
  }
  for (auto& [id, join] : joins_) bundle.joins.push_back(std::move(join));
  renewals_.clear();
  joins_.clear();
  join_urls_ = 0;
  bundle_due_ = kNever;
  return bundle;
}

}  // namespace coppice::replica
