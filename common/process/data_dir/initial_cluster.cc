#include "common/process/data_dir/initial_cluster.h"

#include <fmt/format.h>
#include <netdb.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <map>
#include <thread>

#include "common/process/data_dir/identity.h"

namespace coppice::process {
namespace {

constexpr std::chrono::seconds kHostLookupTimeout{30};
constexpr std::chrono::seconds kHostLookupInterval{1};

bool HasEndpoint(const std::vector<api::Url>& urls, const api::Url& wanted,
                 const HostLookup& look_up) {
  if (std::find(urls.begin(), urls.end(), wanted) != urls.end()) return true;
  return std::any_of(urls.begin(), urls.end(), [&](const api::Url& url) {
    if (url.port != wanted.port || url.tls != wanted.tls) return false;
    if (url.port == 0) return false;  // a Unix socket has no host to resolve
    const std::vector<std::string> left = look_up(url.host);
    const std::vector<std::string> right = look_up(wanted.host);
    return std::find_first_of(left.begin(), left.end(), right.begin(), right.end()) != left.end();
  });
}

}  // namespace

Joined FounderIdentity(const InitialCluster& cluster, std::string_view token,
                       std::string_view name) {
  std::map<std::string, std::vector<std::string>> urls;
  for (auto [member_name, url] : cluster) {
    url.tls = false;  // Turning on TLS does not change the IDs.
    urls[member_name].push_back(url.ToString());
  }
  Joined identity;
  identity.directory = replica::kFirstDirectory;
  std::map<NodeId, replica::Member> members;
  for (const auto& [member_name, url] : cluster) {
    const NodeId id = VoterId(urls.at(member_name), token);
    replica::Member& member = members[id];
    member.id = id;
    member.name = member_name;
    member.peer_urls.push_back(url.ToString());
    member.directory = replica::kFirstDirectory;
    if (member_name == name) identity.self = id;
  }
  std::vector<NodeId> ids;
  for (auto& [id, member] : members) {
    ids.push_back(id);
    identity.members.members.push_back(std::move(member));
  }
  identity.cluster_id = ClusterId(ids);
  return identity;
}

Status CheckDistinctUrls(const InitialCluster& cluster) {
  std::map<std::string, std::string> owners;
  for (const auto& [name, url] : cluster) {
    const std::string& owner = owners.emplace(url.Authority(), name).first->second;
    if (owner == name) continue;
    return MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("--initial-cluster lists {} for both {} and {}: give each member its own URL",
                    url.ToString(), owner, name));
  }
  return OkStatus();
}

StatusOr<std::vector<api::Url>> PeerUrlsOf(const InitialCluster& cluster, std::string_view name) {
  std::vector<api::Url> urls;
  for (const auto& [member_name, url] : cluster) {
    if (member_name == name) urls.push_back(url);
  }
  if (!urls.empty()) return urls;
  return MakeStatus(StatusCode::kInvalidArgument,
                    fmt::format("--initial-cluster has no member named {0}: add {0}=URL to it, or "
                                "set --name to one of its members",
                                name));
}

std::vector<std::string> LookUpHostWithRetries(const std::string& host) {
  const auto deadline = std::chrono::steady_clock::now() + kHostLookupTimeout;
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  while (getaddrinfo(host.c_str(), nullptr, &hints, &found) != 0) {
    if (std::chrono::steady_clock::now() >= deadline) return {};
    std::this_thread::sleep_for(kHostLookupInterval);
  }
  std::vector<std::string> addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    std::array<char, NI_MAXHOST> text{};
    const int error = getnameinfo(each->ai_addr, each->ai_addrlen, text.data(), NI_MAXHOST, nullptr,
                                  0, NI_NUMERICHOST);
    if (error == 0) addresses.emplace_back(text.data());
  }
  freeaddrinfo(found);
  return addresses;
}

Status CheckAdvertisedUrls(const std::vector<api::Url>& listed,
                           const std::vector<api::Url>& advertised, const HostLookup& look_up) {
  for (const api::Url& url : listed) {
    if (HasEndpoint(advertised, url, look_up)) continue;
    return MakeStatus(
        StatusCode::kInvalidArgument,
        fmt::format("--initial-cluster lists {} for this member, but no URL in "
                    "--initial-advertise-peer-urls resolves to that address: make them the same",
                    url.ToString()));
  }
  for (const api::Url& url : advertised) {
    if (HasEndpoint(listed, url, look_up)) continue;
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("--initial-advertise-peer-urls has {}, but --initial-cluster "
                                  "does not list it for this member: make them the same",
                                  url.ToString()));
  }
  return OkStatus();
}

}  // namespace coppice::process
