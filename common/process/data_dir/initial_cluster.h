#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/process/data_dir/joined_file.h"

// The meaning of the --initial-* flags, shared by a voter's first start and `snapshot restore`.
// Errors are InvalidArgument and name the flags. Thread: any.
namespace coppice::process {

using InitialCluster = std::vector<std::pair<std::string, api::Url>>;

// The identity of the founding member `name`. Its `self` is 0 if no member has that name.
Joined FounderIdentity(const InitialCluster& cluster, std::string_view token,
                       std::string_view name);

// Fails if two members share a peer URL.
Status CheckDistinctUrls(const InitialCluster& cluster);
// The peer URLs of the member `name`. Fails if there is no such member.
StatusOr<std::vector<api::Url>> PeerUrlsOf(const InitialCluster& cluster, std::string_view name);

// Returns the IP addresses of a host, or none if it cannot be resolved.
using HostLookup = std::function<std::vector<std::string>(const std::string& host)>;
// The system's resolver. Retries for 30 s, because a new pod's DNS record may appear late.
std::vector<std::string> LookUpHostWithRetries(const std::string& host);

// Checks that a member's URLs in --initial-cluster and its --initial-advertise-peer-urls are the
// same endpoints, in any order. Hosts are resolved only if they are spelled differently.
Status CheckAdvertisedUrls(const std::vector<api::Url>& listed,
                           const std::vector<api::Url>& advertised,
                           const HostLookup& look_up = LookUpHostWithRetries);

}  // namespace coppice::process
