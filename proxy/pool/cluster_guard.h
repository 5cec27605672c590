#pragma once

#include <atomic>
#include <cstdint>
#include <map>

#include "common/base/time.h"
#include "common/links/replacement.h"
#include "proxy/routing/address.h"

namespace coppice::proxy {

// ClusterGuard keeps a proxy loop in one cluster: the first that a node names to any of the proxy's
// loops. It refuses nodes of other clusters, and detects when another cluster has replaced its own
// at the --upstream addresses (ADR 0027). Thread: its loop's.
class ClusterGuard {
 public:
  // `shared`: the cluster ID on which the proxy's loops agree, 0 at first; null for a single loop.
  // `replaced_after`: how long its own cluster must be gone before it counts as replaced.
  ClusterGuard(std::atomic<std::uint64_t>* shared, Micros replaced_after)
      : shared_(shared), replaced_after_(replaced_after) {}

  // Whether the node that answered at `address` belongs to this proxy's cluster.
  bool Admit(Time now, const Address& address, const links::Stranger& node);
  // False for a tenth of `replaced_after` after a refusal.
  bool MayDial(Time now, const Address& address) const;
  void OwnClusterSeen(Time now) { own_seen_at_ = now; }
  // Returns the ID of the cluster that has replaced this one, once; otherwise 0.
  std::uint64_t TakeReplacement(Time now, const Addresses& upstreams);

  bool has_refused() const { return !refused_.empty(); }
  std::uint64_t cluster_id() const { return cluster_id_; }  // 0 before the first connection

 private:
  struct Refused {
    links::Stranger node;
    Time seen_at = 0;
  };

  void Join(std::uint64_t cluster_id);

  std::atomic<std::uint64_t>* const shared_;
  const Micros replaced_after_;
  std::uint64_t cluster_id_ = 0;
  std::map<Address, Refused> refused_;
  Time own_seen_at_ = 0;
  bool replaced_ = false;
};

}  // namespace coppice::proxy
