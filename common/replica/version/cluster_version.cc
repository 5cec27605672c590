#include "common/replica/version/cluster_version.h"

#include <algorithm>
#include <cstdint>

#include "common/base/coding.h"
#include "common/base/control_entry.h"
#include "control.pb.h"

namespace coppice::replica {
namespace {

constexpr std::uint8_t kNodeListed = 1;
constexpr std::uint8_t kNodeUnverified = 2;

// Returns an empty record if the payload is malformed.
control::VersionRecord ParseVersionRecord(std::string_view payload) {
  control::VersionRecord record;
  if (!record.ParseFromArray(payload.data(), static_cast<int>(payload.size()))) record.Clear();
  return record;
}

bool ReadClusterVersion(std::string_view bytes, ClusterVersion& out) {
  WireReader reader(bytes);
  std::uint64_t term = 0;
  std::uint32_t count = 0;
  if (!reader.Fixed(term) || !reader.Fixed(out.storage) || !reader.Fixed(out.downgrade) ||
      !reader.Fixed(count)) {
    return false;
  }
  out.term = Term(term);
  for (; count > 0; --count) {
    std::uint64_t id = 0;
    if (!reader.Fixed(id) || !reader.Fixed(out.nodes[NodeId(id)])) return false;
  }
  if (!reader.Fixed(count)) return true;
  for (; count > 0; --count) {
    std::uint64_t id = 0;
    if (!reader.Fixed(id)) return false;
    out.unverified.insert(NodeId(id));
  }
  return true;
}

bool ReadVersionDelta(std::string_view bytes, VersionDelta& out) {
  for (WireReader reader(bytes); !reader.done();) {
    std::uint64_t id = 0;
    MinorVersion version = kUnknownVersion;
    std::uint8_t flags = 0;
    if (!reader.Fixed(id) || !reader.Fixed(version) || !reader.Fixed(flags)) return false;
    std::optional<NodeVersion>& node = out[NodeId(id)];
    if ((flags & kNodeListed) != 0) node = NodeVersion{version, (flags & kNodeUnverified) != 0};
  }
  return true;
}

}  // namespace

MinorVersion ClusterVersion::Of(NodeId node) const {
  const auto found = nodes.find(node);
  return found == nodes.end() ? kUnknownVersion : found->second;
}

std::optional<NodeVersion> ClusterVersion::Find(NodeId node) const {
  const auto found = nodes.find(node);
  if (found == nodes.end()) return std::nullopt;
  return NodeVersion{found->second, unverified.contains(node)};
}

void ClusterVersion::Set(NodeId node, std::optional<NodeVersion> value) {
  nodes.erase(node);
  unverified.erase(node);
  if (!value) return;
  nodes.emplace(node, value->version);
  if (value->unverified) unverified.insert(node);
}

MinorVersion ClusterVersion::Current() const {
  MinorVersion lowest = decided() ? kOwnVersion : kPreviousVersion;
  if (downgrade != 0) lowest = std::min(lowest, downgrade);
  for (const auto& [id, version] : nodes) lowest = std::min(lowest, version);
  return std::max({lowest, storage, kPreviousVersion});
}

bool ClusterVersion::HasVoterAt(MinorVersion version, std::span<const Registration> members) const {
  return std::any_of(members.begin(), members.end(), [&](const Registration& member) {
    const MinorVersion runs = Of(member.id);
    return member.role == NodeRole::kVoter && runs != kUnknownVersion && runs <= version;
  });
}

MinorVersion VersionForPeerUrls(std::span<const std::string> urls) {
  const auto is_socket = [](const std::string& url) { return url.starts_with("unix"); };
  return std::any_of(urls.begin(), urls.end(), is_socket) ? kUnixPeersVersion : kLeasesVersion;
}

std::string EncodeClusterVersion(const ClusterVersion& version) {
  control::VersionRecord record;
  std::string& body = *record.mutable_complete();
  PutLe(body, version.term.value());
  PutLe(body, version.storage);
  PutLe(body, version.downgrade);
  PutLe(body, static_cast<std::uint32_t>(version.nodes.size()));
  for (const auto& [id, runs] : version.nodes) {
    PutLe(body, id.value());
    PutLe(body, runs);
  }
  if (!version.unverified.empty()) {
    PutLe(body, static_cast<std::uint32_t>(version.unverified.size()));
    for (const NodeId id : version.unverified) PutLe(body, id.value());
  }
  return std::string(kControlPrefix) + record.SerializeAsString();
}

bool DecodeClusterVersion(std::string_view payload, ClusterVersion& out) {
  out = {};
  return ReadClusterVersion(ParseVersionRecord(payload).complete(), out) && out.decided();
}

std::string EncodeVersionDelta(const VersionDelta& delta) {
  control::VersionRecord record;
  std::string& body = *record.mutable_delta();
  for (const auto& [id, node] : delta) {
    std::uint8_t flags = node ? kNodeListed : 0;
    if (node && node->unverified) flags |= kNodeUnverified;
    PutLe(body, id.value());
    PutLe(body, node ? node->version : kUnknownVersion);
    PutLe(body, flags);
  }
  return std::string(kControlPrefix) + record.SerializeAsString();
}

bool DecodeVersionDelta(std::string_view payload, VersionDelta& out) {
  out.clear();
  return ReadVersionDelta(ParseVersionRecord(payload).delta(), out) && !out.empty();
}

}  // namespace coppice::replica
