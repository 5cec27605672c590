#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/base/rng.h"
#include "common/io/transport/frame.h"
#include "common/replica/registry/registry.h"
#include "common/replica/registry/registry_follower.h"
#include "proxy/pool/dialer.h"
#include "proxy/routing/address.h"

namespace coppice::proxy {

// Discovery follows the registry over one of a proxy loop's connections, and lists the voters and
// learners in it with their addresses. Thread: its loop's.
class Discovery {
 public:
  // `zone`: the proxy's own; empty if it has none.
  Discovery(std::string zone, Rng rng) : zone_(std::move(zone)), follower_(rng) {}

  // A backend has reported which version of the registry it has.
  void Heard(Time now, std::uint64_t connection, std::uint64_t version) {
    follower_.Heard(now, connection, version);
  }
  void Lost(std::uint64_t connection) { follower_.Lost(connection); }
  // Takes a kRegistry frame. True if the registry has changed.
  bool OnFrame(Time now, std::uint64_t connection, const io::Frame& frame);
  // Subscribes, or moves the subscription to another connection, if that is due.
  void Poll(Time now, const Dialer& dialer);

  const replica::Registry& registry() const { return follower_.registry(); }
  const Addresses& voters() const { return voters_; }
  std::vector<NodeId> Learners() const;  // ascending
  std::vector<NodeId> LearnersOfOwnZone() const;
  bool InOwnZone(NodeId node) const;  // false if the proxy has no zone
  void AddAddresses(NodeId node, Addresses& out) const;

 private:
  const std::string zone_;
  replica::RegistryFollower follower_;
  Addresses voters_;
};

}  // namespace coppice::proxy
