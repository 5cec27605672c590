#include "proxy/pool/cluster_guard.h"

#include "common/base/log.h"

namespace coppice::proxy {

bool ClusterGuard::Admit(Time now, const Address& address, const io::Hello& peer) {
  const std::uint64_t cluster_id = peer.cluster_id;
  cluster_id_ = own_.cluster_id();
  if (cluster_id == cluster_id_) {
    refused_.erase(address);
    return true;
  }
  Refused& refused = refused_[address];
  if (refused.cluster_id != cluster_id) {
    COPPICE_LOG(kError, "{}:{} belongs to cluster {:x}, this proxy to {:x}: not used{}",
                address.first, address.second, cluster_id, cluster_id_,
                peer.replaced_cluster != cluster_id_
                    ? ""
                    : ". It was made from this proxy's cluster with --force-new-cluster: if that "
                      "was a recovery, stop the old voters, or this proxy sends writes to them");
  }
  refused = {cluster_id, now};
  return false;
}

bool ClusterGuard::MayDial(Time now, const Address& address) const {
  if (own_.cluster_id() == 0) return false;
  const auto it = refused_.find(address);
  return it == refused_.end() || now - it->second.seen_at >= pause_;
}

}  // namespace coppice::proxy
