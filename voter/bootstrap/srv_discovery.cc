#include "voter/bootstrap/srv_discovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <future>
#include <map>
#include <thread>
#include <utility>

#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/process/before_start.h"

namespace coppice::voter {
namespace {

constexpr std::size_t kSrvRecordsMax = 100;
constexpr Micros kSrvPollInterval = 10 * kMillisecond;

template <typename... Args>
Status SrvError(fmt::format_string<Args...> format, Args&&... args) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "--discovery-srv: " + fmt::format(format, std::forward<Args>(args)...));
}

std::string CanonicalDnsName(std::string name) {
  if (name.ends_with('.')) name.pop_back();
  for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return name;
}

std::string SrvQuery(const VoterOptions& options, bool tls) {
  const std::string& suffix = options.discovery_srv_name;
  return fmt::format("_etcd-server{}{}{}._tcp.{}", tls ? "-ssl" : "", suffix.empty() ? "" : "-",
                     suffix, options.discovery_srv);
}

StatusOr<std::vector<io::HostPort>> SrvTargets(const VoterOptions& options,
                                               const NameService& names, bool tls) {
  const std::string query = SrvQuery(options, tls);
  auto targets = names.srv(query);
  if (!targets.ok()) return SrvError("cannot look up {}: {}", query, MessageOf(targets.status()));
  // Ignoring the members of the other scheme would found two clusters.
  const std::string other_query = SrvQuery(options, !tls);
  for (const io::HostPort& other : names.srv(other_query).value_or(std::vector<io::HostPort>())) {
    if (std::find(targets->begin(), targets->end(), other) != targets->end()) continue;
    return SrvError("{} lists {}, but this voter's peer URL is {}; use one scheme for all members",
                    other_query, other.ToString(), tls ? "https" : "http");
  }
  if (targets->empty() || targets->size() > kSrvRecordsMax) {
    return SrvError("{} has {} SRV records; publish one for each voter", query, targets->size());
  }
  return targets;
}

// Sorted, and without duplicates.
StatusOr<std::vector<api::Url>> SrvPeerUrls(const VoterOptions& options, const NameService& names) {
  const bool tls = options.advertise_peer_urls.front().tls;
  COPPICE_ASSIGN_OR_RETURN(const auto targets, SrvTargets(options, names, tls));
  // Public CAs certify anybody's name, so a forged record must not lead out of the domain.
  const bool public_cas =
      options.flags.tls.peers_are_certified() && options.flags.tls.peer.trusted_ca_file.empty();
  const std::string domain = "." + CanonicalDnsName(options.discovery_srv);
  std::vector<api::Url> urls;
  for (const io::HostPort& target : targets) {
    if (public_cas && !("." + target.host).ends_with(domain)) {
      return SrvError("{} is outside the domain; set --peer-trusted-ca-file to allow that",
                      target.host);
    }
    const std::string text = (tls ? "https://" : "http://") + target.ToString();
    COPPICE_ASSIGN_OR_RETURN(urls.emplace_back(), api::ParseUrl("--discovery-srv", text));
  }
  std::sort(urls.begin(), urls.end(),
            [](const api::Url& a, const api::Url& b) { return a.ToString() < b.ToString(); });
  urls.erase(std::unique(urls.begin(), urls.end()), urls.end());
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
    return CanonicalDnsName(mine) == target;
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

void AddDiscoveryFlags(process::CommandLine& line, VoterOptions& options) {
  line.Text("--discovery-srv", options.discovery_srv,
            "Domain whose SRV records list the voters, in place of --initial-cluster");
  line.Text("--discovery-srv-name", options.discovery_srv_name,
            "Suffix of the SRV service name, for several clusters in one domain");
}

StatusOr<VoterOptions> WithSrvCluster(VoterOptions options, const NameService& names) {
  // Without --initial-cluster, the list has this voter alone.
  for (const auto& [name, url] : options.initial_cluster) {
    if (name != options.flags.name) return SrvError("--initial-cluster is set too; remove one");
  }
  COPPICE_ASSIGN_OR_RETURN(const std::vector<api::Url> found, SrvPeerUrls(options, names));
  const std::vector<api::Url> own = OwnSrvUrls(found, options.advertise_peer_urls, names);
  if (own.size() != 1) {
    return SrvError("{} SRV records of {} match --initial-advertise-peer-urls {}; exactly one must",
                    own.size(), SrvQuery(options, found.front().tls),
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
  if (options.discovery_srv.empty() || options.has_identity) return OkStatus();
  // The thread shares only the future, so that a signal need not wait for the name server.
  std::packaged_task<StatusOr<VoterOptions>()> task(
      [options] { return WithSrvCluster(options, NameService()); });
  auto result = task.get_future();
  io::Loop loop("discovery");
  std::function<void(const std::function<void()>&)> poll = [&](const std::function<void()>& done) {
    if (result.wait_for(std::chrono::seconds(0)) == std::future_status::ready) return done();
    loop.RunAt(loop.now() + kSrvPollInterval, [&poll, done] { poll(done); });
  };
  const auto discover = [shared = std::make_shared<decltype(task)>(std::move(task))] {
    (*shared)();
  };
  COPPICE_RETURN_IF_ERROR(process::RunBeforeStart(loop, "stopped during SRV discovery",
                                                  [&](const std::function<void()>& done) {
                                                    StartThreadOrExit(discover).detach();
                                                    poll(done);
                                                  }));
  COPPICE_ASSIGN_OR_RETURN(options, result.get());
  for (const auto& [name, url] : options.initial_cluster) {
    COPPICE_LOG(kInfo, "SRV discovery found the voter {}", url.ToString());
  }
  return OkStatus();
}

}  // namespace coppice::voter
