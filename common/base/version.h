#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace coppice {

// Our own release.
constexpr std::string_view kVersion = "0.18.0";
// The etcd whose behaviour this is. Clients switch features by it: kube-apiserver its progress
// requests.
constexpr std::string_view kEtcdVersion = "3.7.0";

// Returns kVersion, followed by "+COMMIT" in a program that was built from a git checkout.
std::string BuildVersion();

// MinorVersion is the N of release 0.N. It determines which log entries and peer messages a node
// understands, so a change that adds either must raise it.
using MinorVersion = std::uint16_t;
constexpr MinorVersion kUnknownVersion = 0;
constexpr MinorVersion kOwnVersion = 18;
// The oldest release that may be a peer, and the only target of a downgrade.
constexpr MinorVersion kPreviousVersion = kOwnVersion - 1;

// The oldest release that can open data with each feature (replica::ClusterVersion::storage).
constexpr MinorVersion kFirstVersion = 1;
constexpr MinorVersion kLeasesVersion = 2;     // leases, member changes, snapshots
constexpr MinorVersion kUnixPeersVersion = 3;  // unix:// peer URLs in the member list
constexpr MinorVersion kAuthVersion = 3;       // users and roles
constexpr MinorVersion kReadLeasesVersion = 4;
constexpr MinorVersion kAttachVersion = 7;  // entries that copy an etcd

// Returns "0.N", or "unknown".
std::string VersionName(MinorVersion version);

}  // namespace coppice
