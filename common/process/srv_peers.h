#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/urls.h"
#include "common/base/status.h"
#include "common/io/net/address.h"
#include "common/process/flags/flags.h"

// --discovery-srv: the voters' peer URLs from DNS SRV records. A node's flags alone decide whether
// it uses TLS, and so which service it looks up. Thread: main's; the look-ups any.
namespace coppice::process {

// io::LookUpSrv, or a test's replacement. Blocks.
using SrvLookup = std::function<StatusOr<std::vector<io::HostPort>>(const std::string&)>;

// In lower case and without a final dot, as SRV targets are.
std::string CanonicalDnsName(std::string name);

// SrvRecords names the records that list a cluster's voters.
struct SrvRecords {
  std::string domain;  // empty: no discovery
  std::string suffix;  // of the service name

  // `replaced` is the flag that would otherwise list the voters.
  void Add(CommandLine& line, std::string_view replaced);
  std::string Query(bool tls) const;  // "_etcd-server-ssl-SUFFIX._tcp.DOMAIN"
  // Sorted, without duplicates, and empty if there is no record.
  StatusOr<std::vector<api::Url>> PeerUrls(bool tls, const TlsFlags& trust,
                                           const SrvLookup& look_up) const;
};

// For a learner or proxy, in place of OpenTls. `own` are its peer listeners. Fails if neither
// `upstreams` nor `srv` is given. If both are, `srv` is ignored with a warning, because an
// environment or configuration file may be shared with voters.
Status OpenTlsForUpstreams(CommonFlags& flags, const SrvRecords& srv,
                           std::vector<api::Url> upstreams, const std::vector<api::Url>& own);

// One look-up for a learner or proxy, after OpenTlsForUpstreams. The result is not empty.
StatusOr<std::vector<api::Url>> LookUpUpstreams(const SrvRecords& srv, const TlsFlags& tls,
                                                const SrvLookup& look_up);

// Starts a look-up in the background, unless one is running. Returns the upstreams that the last
// one found if they have changed, and otherwise none. Does not block. One thread at a time.
using LookAgain = std::function<std::vector<api::Url>()>;

// The result also stores each change in `upstreams`, which must outlive it.
LookAgain WatchUpstreams(const SrvRecords& srv, const TlsFlags& tls, const SrvLookup& look_up,
                         std::vector<api::Url>& upstreams);

// If `upstreams` is empty, fills it, and sets `look_again`. Retries until DNS has an answer. Health
// probes are answered meanwhile. Returns false if a signal asked the process to stop.
bool DiscoverUpstreams(const CommonFlags& flags, const SrvRecords& srv,
                       std::vector<api::Url>& upstreams, LookAgain& look_again);

}  // namespace coppice::process
