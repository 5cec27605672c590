#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/io/transport/frame.h"
#include "common/replica/registry/registry.h"
#include "common/replica/registry/registry_follower.h"
#include "common/replica/replica_wire.h"
#include "proxy/pool/dialer.h"
#include "proxy/routing/address.h"

namespace coppice::proxy {

// Discovery follows the registry over one of a proxy loop's connections, and lists the voters and
// learners in it with their addresses. Thread: its loop's.
class Discovery {
 public:
  // `zone`: the proxy's own; empty if it has none. `proxies_max`: as in RegistryFollower.
  Discovery(std::string zone, std::size_t proxies_max, Rng rng)
      : zone_(std::move(zone)), follower_(rng, proxies_max) {}

  void SetOwnName(std::string name) { follower_.SetOwnName(std::move(name)); }
  // Returns whether the registry lists all proxies. If not, it will soon, and then for some
  // minutes.
  bool NeedAllProxies(Time now, const Dialer& dialer);
  bool many_proxies() const { return follower_.many_proxies(); }

  // A backend has reported its status, which has its version of the registry.
  void Heard(Time now, std::uint64_t connection, const replica::NodeState& state);
  void Lost(std::uint64_t connection) { follower_.Lost(connection); }
  // Takes a kRegistry frame. True if the registry has changed.
  bool OnFrame(Time now, std::uint64_t connection, const io::Frame& frame);
  // Subscribes, or moves the subscription to another connection, if that is due.
  void Poll(Time now, const Dialer& dialer);

  // Whether the registry has been as new as that of a ready backend. It stays true.
  bool informed() const { return informed_at_ != kNever; }
  const replica::Registry& registry() const { return follower_.registry(); }
  const Addresses& voters() const { return voters_; }
  std::vector<NodeId> Learners() const;  // ascending
  std::vector<NodeId> LearnersOfOwnZone() const;
  bool InOwnZone(NodeId node) const;  // false if the proxy has no zone
  void AddAddresses(NodeId node, Addresses& out) const;

 private:
  void CheckInformed(Time now);

  const std::string zone_;
  replica::RegistryFollower follower_;
  Addresses voters_;
  std::uint64_t awaited_version_ = UINT64_MAX;  // the lowest that a ready backend has reported
  Time informed_at_ = kNever;
  bool redrawn_ = false;
};

}  // namespace coppice::proxy
