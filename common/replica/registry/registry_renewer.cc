#include "common/replica/registry/registry_renewer.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kJoinInterval = 500 * kMillisecond;
constexpr Micros kJoinBundle = 10 * kMillisecond;  // joins are urgent, renewals are not
constexpr std::size_t kBundleNodesMax = 4096;
constexpr std::size_t kBundleNamespaceUrlsMax = 32768;  // a join that is dropped is sent again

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

}  // namespace

const Registration* RivalOf(const Registry& registry, const Registration& join) {
  const Registry::Node* const node = registry.FindNamesake(join.name, join.id);
  if (node == nullptr || TakesOverAddresses(registry, join, node->registration)) return nullptr;
  return &node->registration;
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
