#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <unordered_map>
#include <vector>

#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/links/backend.h"
#include "proxy/routing/address.h"
#include "proxy/routing/backend_table.h"

namespace coppice::proxy {

// Dialer owns a proxy loop's connections to voters and learners, one per address, and redials each
// until it is retired. It gives each a row of the BackendTable, and finds them by its ID, by node
// and by connection. Which addresses to dial is its owner's decision. Thread: its loop's.
class Dialer {
 public:
  struct Entry {
    BackendId id = 0;
    std::unique_ptr<links::Backend> backend;
    NodeId node;                                  // once up
    std::uint64_t connection = 0;                 // io::Connection::id(), while up
    bool read = false;                            // it was sent a read since the last tick
    StatusCode logged_failure = StatusCode::kOk;  // of a dial, since the last connection
  };

  Dialer(io::Loop& loop, io::Transport& transport, BackendTable& table,
         links::Backend::Observer& observer, Rng rng);

  // Does nothing if the address is being dialed, or if `node` is connected by another one.
  void Dial(const Address& address, NodeId node);
  // Accepts the entry's new connection. False if its node is connected by another address.
  bool Connected(Entry& entry);
  void Disconnected(Entry& entry);
  // Forgets an entry that is not connected. It may be called from the backend's own callbacks, so
  // the backend lives until DestroyRetired.
  void Retire(const Address& address);
  void DestroyRetired() { retired_.clear(); }

  std::map<Address, Entry>& entries() { return entries_; }
  const std::map<Address, Entry>& entries() const { return entries_; }
  Entry& At(BackendId id) const { return *by_id_[id]; }
  Entry* Find(const links::Backend& backend) const;  // null: retired
  // These three know only the connections that are up.
  std::optional<BackendId> FindConnection(std::uint64_t connection) const;
  std::optional<BackendId> FindNode(NodeId node) const;
  io::Connection* ConnectionOf(BackendId id) const;

 private:
  io::Loop& loop_;
  io::Transport& transport_;
  BackendTable& table_;
  links::Backend::Observer& observer_;
  Rng rng_;
  std::map<Address, Entry> entries_;
  std::vector<Entry*> by_id_;  // null: not in use
  std::unordered_map<std::uint64_t, BackendId> connections_;
  std::map<NodeId, BackendId> nodes_;
  std::vector<std::unique_ptr<links::Backend>> retired_;
};

}  // namespace coppice::proxy
