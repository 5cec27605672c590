#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/replica/registry/registration.h"

// Named only: the proxy follows the registry and must not get the store with it.
namespace coppice::mvcc {
struct MetaWrite;
}

namespace coppice::replica {

// --- The payload of a kControl entry.

struct RegistryJoin {  // a new node, or changed data of a known one
  Registration registration;
};
struct RegistryExpire {  // only if it is still as of `version`: a node that came back stays
  NodeId id;
  std::uint64_t version = 0;
};
struct RegistryRemove {  // MemberRemove of a read learner: gone, and its id never joins again
  NodeId id;
  std::string reason;
};
using RegistryChange = std::variant<RegistryJoin, RegistryExpire, RegistryRemove>;
std::string EncodeRegistryChange(const RegistryChange& change);
bool DecodeRegistryChange(std::string_view bytes, RegistryChange& out);

// What changed a registry from one version to another, as frame kRegistry carries it.
struct RegistryChanges {
  std::uint64_t from = 0;  // 0: from nothing, so these are the whole contents
  std::uint64_t to = 0;
  std::string fields;           // of the frame, without the versions
  bool partial = false;         // for a partial copy (Registry::partial)
  std::vector<NodeId> nodes{};  // the records that an entry has changed; set only by Plan
  std::string Frame() const;
};
using RegistryChangesPtr = std::shared_ptr<const RegistryChanges>;

// Registry lists the nodes of the cluster: voters, learners and proxies, the same on every node
// (common/replica/README.md, "Registry"). Kept under "registry/" in the store's meta, outside
// revisions and HashKV; renewals are not in it (registry_renewer.h).
//
// Rules, the same on each node because they see the entries alone:
// - a banned id is refused, for ever, with the reason that the ban names;
// - a name belongs to one node. A join with another id takes it over if its process started later
//   (the older entry goes); an older process is refused. So a replaced machine needs no cleaning
//   up, and two live ones with one name do not take turns. RegistryKeeper proposes no such join
//   while the older one is running;
// - of one id the newer boot wins likewise; the same boot may change its data.
//
// Thread: the core loop's. Deterministic.
class Registry {
 public:
  struct Node {
    Registration registration;
    std::uint64_t version = 0;  // index of the entry that made it so
  };
  struct Ban {
    std::string reason;
    std::string name;
  };
  struct Outcome {
    bool changed = false;
    std::string refused;  // why, if it was
    RegistryChanges changes{};
  };
  using Nodes = std::map<NodeId, Node>;

  static constexpr std::string_view kPrefix = "registry/";

  // From the store's meta, at start: one row of those under kPrefix. False: damaged.
  bool LoadRow(std::string_view key, std::string_view value);
  void Clear();

  // What the kControl entry at `index` changes: `rows`, empty before, for the same batch as the
  // entry's index. Nothing changes here before Take. Malformed payloads are refused,
  // equally everywhere.
  Outcome Plan(Index index, std::string_view payload, std::vector<mvcc::MetaWrite>& rows) const;
  // The store has taken this row of a plan.
  void Take(const mvcc::MetaWrite& row);
  // Both at once, for whoever has no store. `rows` is emptied first.
  Outcome Apply(Index index, std::string_view payload, std::vector<mvcc::MetaWrite>& rows);

  const Nodes& nodes() const { return nodes_; }
  const Node* Find(NodeId id) const;
  const Ban* FindBan(NodeId id) const;
  // The node that has this name, unless its ID is `except`.
  const Node* FindNamesake(const std::string& name, NodeId except) const;
  std::size_t proxies() const { return proxies_; }
  // Rises whenever the record of a voter or learner may have changed. Local to this object.
  std::uint64_t backend_changes() const { return backend_changes_; }
  // Why this node may not join as things are; empty if it may.
  std::string WhyRefused(const Registration& registration) const;
  std::uint64_t version() const { return version_; }  // index of the last entry that changed it

  // --- Frame kRegistry, for those that hold no store.
  RegistryChanges Contents() const;  // everything
  // The same in frames that are not much larger than `bytes_max`.
  std::vector<std::string> EncodeFrames(std::size_t bytes_max) const;
  // Adds what a frame says: changes since this version, or, where this began empty, the next part
  // of whole contents. False, and unchanged, if it is malformed or of another version.
  // `touched` gets each record that is added or removed; a changed one is both.
  bool Update(std::string_view frame, std::vector<Registration>* touched = nullptr);

  // --- Partial copies, which have the voters, learners and bans, but only the proxies of the last
  // frame. Frames for complete copies and for partial ones do not follow each other.
  bool partial() const { return partial_; }
  // Nothing in this copy has changed up to `version`.
  void SkipTo(std::uint64_t version) { version_ = std::max(version_, version); }
  // These append to RegistryChanges::fields: all but the proxies, or what is known about one ID.
  void AppendBackends(std::string& fields) const;
  void AppendBackend(NodeId id, std::string& fields) const;
  static void AppendNode(const Node& node, std::string& fields);

 private:
  void Put(Node node);
  void Erase(NodeId id);
  void EraseProxies();
  Outcome PlanJoin(Index index, const RegistryJoin& join, std::vector<mvcc::MetaWrite>& rows) const;
  Outcome PlanExpire(const RegistryExpire& expire, std::vector<mvcc::MetaWrite>& rows) const;
  Outcome PlanRemove(const RegistryRemove& remove, std::vector<mvcc::MetaWrite>& rows) const;

  Nodes nodes_;
  std::map<NodeId, Ban> bans_;
  std::uint64_t version_ = 0;
  std::set<std::pair<std::string, NodeId>> names_;  // of nodes_
  std::size_t proxies_ = 0;
  std::uint64_t backend_changes_ = 0;
  bool partial_ = false;
};

}  // namespace coppice::replica
