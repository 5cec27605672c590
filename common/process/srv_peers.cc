#include "common/process/srv_peers.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <memory>
#include <thread>
#include <utility>

#include "absl/strings/ascii.h"
#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/io/net/srv.h"
#include "common/process/before_start.h"
#include "common/process/startup_probes.h"

namespace coppice::process {
namespace {

constexpr std::size_t kSrvRecordsMax = 100;
constexpr std::chrono::seconds kSrvRetryPause(1);

template <typename... Args>
Status SrvFailure(fmt::format_string<Args...> format, Args&&... args) {
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "--discovery-srv: " + fmt::format(format, std::forward<Args>(args)...));
}

// An incomplete set of flags counts too, so that it is refused instead of meaning plain text.
bool AsksForPeerTls(const TlsFlags& flags) {
  const tls::Options& peer = flags.peer;
  return flags.peer_is_made || peer.clients_need_certificate || !peer.allowed_names.empty() ||
         !peer.allowed_hosts.empty() ||
         !(peer.cert_file + peer.key_file + peer.trusted_ca_file + peer.client_cert_file +
           peer.client_key_file + peer.crl_file)
              .empty();
}

void LogUpstreams(const std::vector<api::Url>& upstreams) {
  for (const api::Url& url : upstreams) {
    COPPICE_LOG(kInfo, "SRV discovery found the voter {}", url.ToString());
  }
}

}  // namespace

std::string CanonicalDnsName(std::string name) {
  if (name.ends_with('.')) name.pop_back();
  absl::AsciiStrToLower(&name);
  return name;
}

void SrvRecords::Add(CommandLine& line, std::string_view replaced) {
  line.Text("--discovery-srv", domain,
            fmt::format("Domain whose SRV records list the voters, in place of {}", replaced));
  line.Text("--discovery-srv-name", suffix,
            "Suffix of the SRV service name, for several clusters in one domain");
}

std::string SrvRecords::Query(bool tls) const {
  return fmt::format("_etcd-server{}{}{}._tcp.{}", tls ? "-ssl" : "", suffix.empty() ? "" : "-",
                     suffix, domain);
}

StatusOr<std::vector<api::Url>> SrvRecords::PeerUrls(bool tls, const TlsFlags& trust,
                                                     const SrvLookup& look_up) const {
  const std::string query = Query(tls);
  const auto targets = look_up(query);
  if (!targets.ok()) return SrvFailure("cannot look up {}: {}", query, MessageOf(targets.status()));
  if (targets->size() > kSrvRecordsMax) {
    return SrvFailure("{} has {} SRV records; publish one for each voter", query, targets->size());
  }
  // Public CAs certify anybody's name, so a forged record must not lead out of the domain.
  const bool public_cas = trust.peers_are_certified() && trust.peer.trusted_ca_file.empty();
  const std::string ending = "." + CanonicalDnsName(domain);
  std::vector<api::Url> urls;
  for (const io::HostPort& target : *targets) {
    if (public_cas && !("." + target.host).ends_with(ending)) {
      return SrvFailure("{} is outside the domain; set --peer-trusted-ca-file to allow that",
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

Status OpenTlsForUpstreams(CommonFlags& flags, const SrvRecords& srv,
                           std::vector<api::Url> upstreams, const std::vector<api::Url>& own) {
  if (upstreams.empty() && srv.domain.empty()) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      "--upstream is required: give the peer URLs of one or more voters or "
                      "learners, or use --discovery-srv");
  }
  if (srv.domain.empty() && !srv.suffix.empty()) {
    flags.warnings.emplace_back("--discovery-srv-name has no effect without --discovery-srv");
  } else if (!srv.domain.empty() && !upstreams.empty()) {
    flags.warnings.emplace_back("--discovery-srv has no effect: --upstream is set");
  }
  if (upstreams.empty()) {
    // This URL is never dialed. It stands for the voters' URLs, whose scheme is known already.
    const bool tls = AsksForPeerTls(flags.tls) || std::ranges::any_of(own, &api::Url::tls);
    upstreams.push_back({srv.domain, 2380, tls});
  }
  upstreams.insert(upstreams.end(), own.begin(), own.end());
  return OpenTls(flags, upstreams);
}

StatusOr<std::vector<api::Url>> LookUpUpstreams(const SrvRecords& srv, const TlsFlags& tls,
                                                const SrvLookup& look_up) {
  const bool encrypted = !tls.peer_urls_are_plain;
  COPPICE_ASSIGN_OR_RETURN(auto urls, srv.PeerUrls(encrypted, tls, look_up));
  std::erase_if(urls, [](const api::Url& url) { return url.Wildcard() || url.AnyPort(); });
  if (!urls.empty()) return urls;
  if (look_up(srv.Query(!encrypted)).value_or(std::vector<io::HostPort>()).empty()) {
    return SrvFailure("{} has no usable SRV record; publish one for each voter",
                      srv.Query(encrypted));
  }
  return SrvFailure("only {} has SRV records, but {}", srv.Query(!encrypted),
                    encrypted ? "this node uses peer TLS, which DNS cannot turn off"
                              : "this node has no --peer-cert-file or --peer-auto-tls");
}

// The thread is detached, because a name server that is silent must not delay an exit.
LookAgain WatchUpstreams(const SrvRecords& srv, const TlsFlags& tls, const SrvLookup& look_up,
                         std::vector<api::Url>& upstreams) {
  struct Watch {
    std::atomic<bool> running = false;
    std::vector<api::Url> found;  // the thread's while it runs
    std::vector<api::Url> known;
  };
  const auto watch = std::make_shared<Watch>();
  watch->found = watch->known = upstreams;
  return [watch, srv, tls, look_up, &upstreams]() -> std::vector<api::Url> {
    if (watch->running.exchange(true)) return {};
    const bool changed = std::exchange(watch->known, watch->found) != watch->found;
    std::thread thread = TryStartThread([watch, srv, tls, look_up] {
      if (const auto urls = LookUpUpstreams(srv, tls, look_up); urls.ok()) watch->found = *urls;
      watch->running = false;
    });
    if (thread.joinable()) {
      thread.detach();
    } else {
      watch->running = false;
    }
    if (!changed) return {};
    LogUpstreams(watch->known);
    return upstreams = watch->known;
  };
}

bool DiscoverUpstreams(const CommonFlags& flags, const SrvRecords& srv,
                       std::vector<api::Url>& upstreams, LookAgain& look_again) {
  if (!upstreams.empty()) return true;
  StartupProbes probes(flags, "looking up the SRV records of --discovery-srv");
  const auto found = std::make_shared<StatusOr<std::vector<api::Url>>>();
  for (std::string failure; !found->ok();) {
    const auto attempt = [found, srv, tls = flags.tls, retry = !failure.empty()] {
      if (retry) std::this_thread::sleep_for(kSrvRetryPause);
      *found = LookUpUpstreams(srv, tls, io::LookUpSrv);
    };
    if (!BlockBeforeStart("stopped during SRV discovery", attempt).ok()) return false;
    if (found->ok() || failure == MessageOf(found->status())) continue;
    failure = MessageOf(found->status());
    COPPICE_LOG(kWarn, "{}; retrying every second", failure);
    probes.SetReason(failure);
  }
  upstreams = **found;
  LogUpstreams(upstreams);
  look_again = WatchUpstreams(srv, flags.tls, io::LookUpSrv, upstreams);
  return true;
}

}  // namespace coppice::process
