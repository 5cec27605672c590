#include "voter/bootstrap/srv_discovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <map>
#include <memory>
#include <utility>

#include "common/base/log.h"
#include "common/process/before_start.h"

namespace coppice::voter {
namespace {

template <typename... Args>
Status SrvError(fmt::format_string<Args...> format, Args&&... args) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "--discovery-srv: " + fmt::format(format, std::forward<Args>(args)...));
}

// Sorted, and without duplicates.
StatusOr<std::vector<api::Url>> SrvPeerUrls(const VoterOptions& options, const NameService& names) {
  const bool tls = options.advertise_peer_urls.front().tls;
  COPPICE_ASSIGN_OR_RETURN(auto urls, options.srv.PeerUrls(tls, options.flags.tls, names.srv));
  // Ignoring the members of the other scheme would found two clusters.
  const std::string other_query = options.srv.Query(!tls);
  for (const io::HostPort& other : names.srv(other_query).value_or(std::vector<io::HostPort>())) {
    if (std::ranges::count(urls, other, &api::Url::Address) > 0) continue;
    return SrvError("{} lists {}, but this voter's peer URL is {}; use one scheme for all members",
                    other_query, other.ToString(), tls ? "https" : "http");
  }
  if (urls.empty()) {
    return SrvError("{} has 0 SRV records; publish one for each voter", options.srv.Query(tls));
  }
  return urls;
}

// The URLs in `found` that lead to one of `own`.
std::vector<api::Url> OwnSrvUrls(const std::vector<api::Url>& found,
                                 const std::vector<api::Url>& own, const NameService& names) {
  const auto select = [&](const auto& same_host) {
    std::vector<api::Url> selected;
    for (const api::Url& url : found) {
      const auto same = [&](const api::Url& mine) {
        return mine.port == url.port && same_host(mine.host, url.host);
      };
      if (std::any_of(own.begin(), own.end(), same)) selected.push_back(url);
    }
    return selected;
  };
  std::vector<api::Url> by_name = select([](const std::string& mine, const std::string& target) {
    return process::CanonicalDnsName(mine) == target;
  });
  if (!by_name.empty()) return by_name;
  std::map<std::string, std::shared_future<io::Resolved>> lookups;
  for (const auto* urls : {&found, &own}) {
    for (const api::Url& url : *urls) {
      if (!lookups.contains(url.host)) lookups[url.host] = std::async(names.addresses, url.host);
    }
  }
  return select([&lookups](const std::string& mine, const std::string& target) {
    const io::Resolved& a = lookups.at(mine).get();
    const io::Resolved& b = lookups.at(target).get();
    return a.ok() && b.ok() &&
           std::find_first_of(a->begin(), a->end(), b->begin(), b->end()) != a->end();
  });
}

}  // namespace

StatusOr<VoterOptions> WithSrvCluster(VoterOptions options, const NameService& names) {
  // Without --initial-cluster, the list has this voter alone.
  for (const auto& [name, url] : options.initial_cluster) {
    if (name != options.flags.name) return SrvError("--initial-cluster is set too; remove one");
  }
  COPPICE_ASSIGN_OR_RETURN(const std::vector<api::Url> found, SrvPeerUrls(options, names));
  const std::vector<api::Url> own = OwnSrvUrls(found, options.advertise_peer_urls, names);
  if (own.size() != 1) {
    return SrvError("{} SRV records of {} match --initial-advertise-peer-urls {}; exactly one must",
                    own.size(), options.srv.Query(found.front().tls),
                    options.advertise_peer_urls.front().ToString());
  }
  // Founders know each other by the records; a voter that joins is known by what `member add` said.
  if (!options.joins) options.advertise_peer_urls = own;
  options.initial_cluster.clear();
  for (const api::Url& url : options.advertise_peer_urls) {
    options.initial_cluster.emplace_back(options.flags.name, url);
  }
  for (const api::Url& url : found) {
    if (url != own.front()) options.initial_cluster.emplace_back(url.Authority(), url);
  }
  return options;
}

Status DiscoverCluster(VoterOptions& options) {
  if (options.srv.domain.empty() || options.has_identity) return OkStatus();
  const auto found = std::make_shared<StatusOr<VoterOptions>>();
  COPPICE_RETURN_IF_ERROR(process::BlockBeforeStart(
      "stopped during SRV discovery",
      [found, options] { *found = WithSrvCluster(options, NameService()); }));
  COPPICE_ASSIGN_OR_RETURN(options, std::move(*found));
  for (const auto& [name, url] : options.initial_cluster) {
    COPPICE_LOG(kInfo, "SRV discovery found the voter {}", url.ToString());
  }
  return OkStatus();
}

}  // namespace coppice::voter
