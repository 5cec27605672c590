#include "proxy/pool/cluster_guard.h"

#include <vector>

#include "common/base/log.h"

namespace coppice::proxy {

bool ClusterGuard::Admit(Time now, const Address& address, const links::Stranger& node) {
  if (cluster_id_ == 0) Join(node.cluster_id);
  if (node.cluster_id == cluster_id_) {
    refused_.erase(address);
    return true;
  }
  Refused& refused = refused_[address];
  if (refused.node.cluster_id != node.cluster_id) {
    COPPICE_LOG(kError, "{}:{} belongs to cluster {:x}, this proxy to {:x}: not used",
                address.first, address.second, node.cluster_id, cluster_id_);
  }
  refused = {node, now};
  return false;
}

// Clients are spread over the loops: they must not be spread over two clusters.
void ClusterGuard::Join(std::uint64_t cluster_id) {
  cluster_id_ = cluster_id;
  std::uint64_t joined = 0;
  if (shared_ == nullptr || shared_->compare_exchange_strong(joined, cluster_id)) return;
  cluster_id_ = joined;
}

bool ClusterGuard::MayDial(Time now, const Address& address) const {
  const auto it = refused_.find(address);
  return it == refused_.end() || now - it->second.seen_at >= replaced_after_ / 10;
}

std::uint64_t ClusterGuard::TakeReplacement(Time now, const Addresses& upstreams) {
  if (replaced_ || now - own_seen_at_ < replaced_after_) return 0;
  std::vector<links::Stranger> strangers;
  for (const auto& [address, refused] : refused_) {
    const bool recent = now - refused.seen_at < replaced_after_ / 2;
    if (recent && upstreams.contains(address)) strangers.push_back(refused.node);
  }
  const std::uint64_t other = links::FindReplacement(cluster_id_, strangers, upstreams.size());
  replaced_ = other != 0;
  return other;
}

}  // namespace coppice::proxy
