#include "proxy/pool/dialer.h"

#include <utility>

namespace coppice::proxy {

Dialer::Dialer(io::Loop& loop, io::Transport& transport, BackendTable& table,
               links::Backend::Observer& observer, Rng rng)
    : loop_(loop), transport_(transport), table_(table), observer_(observer), rng_(rng) {}

void Dialer::Dial(const Address& address, NodeId node) {
  if (entries_.contains(address) || FindNode(node)) return;
  Entry& entry = entries_[address];
  entry.id = table_.Add();
  if (entry.id >= by_id_.size()) by_id_.resize(entry.id + 1);
  by_id_[entry.id] = &entry;
  links::Link::Options options{.host = address.first, .port = address.second};
  entry.backend = std::make_unique<links::Backend>(loop_, transport_, std::move(options), observer_,
                                                   Rng(rng_.Next()));
  entry.backend->tag = entry.id;
  entry.backend->Start();
}

bool Dialer::Connected(Entry& entry) {
  io::Connection& connection = *entry.backend->connection();
  const NodeId node(connection.peer().node_id);
  if (FindNode(node)) return false;
  entry.node = node;
  entry.connection = connection.id();
  entry.logged_failure = StatusCode::kOk;
  connections_[entry.connection] = entry.id;
  nodes_[node] = entry.id;
  return true;
}

void Dialer::Disconnected(Entry& entry) {
  table_.Down(entry.id);
  connections_.erase(entry.connection);
  nodes_.erase(entry.node);
  entry.connection = 0;
}

void Dialer::Retire(const Address& address) {
  const auto it = entries_.find(address);
  Entry& entry = it->second;
  table_.Remove(entry.id);
  by_id_[entry.id] = nullptr;
  retired_.push_back(std::move(entry.backend));
  entries_.erase(it);
}

Dialer::Entry* Dialer::Find(const links::Backend& backend) const {
  Entry* entry = by_id_[static_cast<BackendId>(backend.tag)];
  return entry != nullptr && entry->backend.get() == &backend ? entry : nullptr;
}

std::optional<BackendId> Dialer::FindConnection(std::uint64_t connection) const {
  const auto it = connections_.find(connection);
  return it == connections_.end() ? std::nullopt : std::optional(it->second);
}

std::optional<BackendId> Dialer::FindNode(NodeId node) const {
  const auto it = node == NodeId() ? nodes_.end() : nodes_.find(node);
  return it == nodes_.end() ? std::nullopt : std::optional(it->second);
}

io::Connection* Dialer::ConnectionOf(BackendId id) const {
  return id < by_id_.size() && by_id_[id] != nullptr ? by_id_[id]->backend->connection() : nullptr;
}

}  // namespace coppice::proxy
