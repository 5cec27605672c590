#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/io/transport/transport.h"
#include "common/replica/registry/registry_feed.h"
#include "common/replica/replica_wire.h"

namespace coppice::links {

// RegistrySender sends the registry to the proxies that follow it over an io loop's request
// connections (replica/registry_feed.h). Outlives the connections. Thread: its loop's.
class RegistrySender {
 public:
  // This node's registry changed.
  void Changed(replica::RegistryChangesPtr changes) { feed_.Changed(std::move(changes)); }
  // Sends what changed since the last call: changes that come together leave together.
  void SendChanges();

  // A kRegistryFollow frame; malformed ones end the connection.
  void OnFollow(io::Connection& connection, std::string_view payload);
  void OnClosed(const io::Connection& connection);

  std::uint64_t version() const { return feed_.version(); }
  // Sets the fields of a status that are about the registry.
  void Describe(replica::NodeState& state) const;
  std::size_t followers() const { return followers_.size(); }

 private:
  void Send(const std::vector<replica::RegistryFeed::Message>& messages);

  replica::RegistryFeed feed_;
  std::unordered_map<std::uint64_t, io::Connection*> followers_;
};

}  // namespace coppice::links
