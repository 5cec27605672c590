#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/version.h"
#include "common/replica/registry/registration.h"

namespace coppice::replica {

// NodeVersion is what the cluster version record says about one node.
struct NodeVersion {
  MinorVersion version = kUnknownVersion;
  bool unverified = false;
  bool operator==(const NodeVersion&) const = default;
};
// VersionDelta lists the nodes that have changed in the record. A node without a value has left.
using VersionDelta = std::map<NodeId, std::optional<NodeVersion>>;

// ClusterVersion is the replicated record of which release each node runs, and so of which features
// the cluster may use (ADR 0028). The leader's VersionKeeper writes it. A plain value.
struct ClusterVersion {
  Term term{};  // of the leader that wrote it; 0: none has yet
  // The oldest release that understands the cluster's data. It never decreases.
  MinorVersion storage = kFirstVersion;
  MinorVersion downgrade = 0;  // the target of a downgrade in progress, or 0
  std::map<NodeId, MinorVersion> nodes{};
  std::set<NodeId> unverified{};  // learners and proxies that AuthEnable would cut off

  bool decided() const { return term != Term(); }
  MinorVersion Of(NodeId node) const;
  std::optional<NodeVersion> Find(NodeId node) const;
  void Set(NodeId node, std::optional<NodeVersion> value);
  // Returns the newest version whose features may be used. It is at least kPreviousVersion: a node
  // that has not reported, or is listed with an older release, can only connect with that or later.
  MinorVersion Current() const;
  // Returns whether a voter among `members` is known to run `version` or an older one.
  bool HasVoterAt(MinorVersion version, std::span<const Registration> members) const;

  bool operator==(const ClusterVersion&) const = default;
};
using ClusterVersionPtr = std::shared_ptr<const ClusterVersion>;

// Returns the storage version of a member with these peer URLs.
MinorVersion VersionForPeerUrls(std::span<const std::string> urls);

// The encoding is the payload of a ControlKind::kClusterVersion entry.
std::string EncodeClusterVersion(const ClusterVersion& version);
// Returns false if the payload is malformed or is of another kind.
bool DecodeClusterVersion(std::string_view payload, ClusterVersion& out);

// The same for a delta.
std::string EncodeVersionDelta(const VersionDelta& delta);
bool DecodeVersionDelta(std::string_view payload, VersionDelta& out);

}  // namespace coppice::replica
