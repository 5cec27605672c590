#pragma once

#include <cstdint>
#include <map>

#include "common/base/time.h"
#include "common/io/transport/hello.h"
#include "common/links/own_lineage.h"
#include "proxy/routing/address.h"

namespace coppice::proxy {

// ClusterGuard keeps a proxy loop in the cluster that the proxy has chosen. It allows no dial
// before that choice, and refuses nodes of other clusters. Thread: its loop's.
class ClusterGuard {
 public:
  // `own` is shared by the proxy's loops. A refused address is not dialed for `pause`.
  ClusterGuard(const links::OwnLineage& own, Micros pause) : own_(own), pause_(pause) {}

  // Whether the node that answered at `address` belongs to this proxy's cluster.
  bool Admit(Time now, const Address& address, const io::Hello& peer);
  bool MayDial(Time now, const Address& address) const;

  bool has_refused() const { return !refused_.empty(); }
  std::uint64_t cluster_id() const { return cluster_id_; }  // 0 before the first connection

 private:
  struct Refused {
    std::uint64_t cluster_id = 0;
    Time seen_at = 0;
  };

  const links::OwnLineage& own_;
  const Micros pause_;
  std::uint64_t cluster_id_ = 0;
  std::map<Address, Refused> refused_;
};

}  // namespace coppice::proxy
