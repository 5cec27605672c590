#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/api/limits.h"
#include "common/api/urls.h"
#include "common/auth/settings.h"
#include "common/base/memory_plan.h"
#include "common/base/time.h"
#include "common/io/net/address.h"
#include "common/io/transport/transport.h"
#include "common/load/limiter.h"
#include "common/load/settings.h"
#include "common/process/flags/command_line.h"
#include "common/process/flags/tls_flags.h"
#include "common/process/flags/tracing_flags.h"
#include "common/process/logging.h"
#include "common/rpc/connection_options.h"
#include "common/rpc/http/access.h"

// The flags that coppice-voter, coppice-learner and coppice-proxy have in common
// (docs/reference/flags.md). Thread: main's.
namespace coppice::process {

// ListenFlags holds the listeners that are not advertised and the socket options of a process.
struct ListenFlags {
  std::vector<api::ListenUrl> client_http_urls;
  std::vector<api::ListenUrl> proxy_protocol_urls;
  std::vector<load::Network> proxy_protocol_networks;
  io::ListenOptions sockets;
  bool reuse_address = false;  // SO_REUSEADDR is set either way, as it is in etcd on Linux
  bool ui_allow_anonymous = false;
  bool ui_show_names = false;
};

struct CommonFlags {
  std::string name;
  std::string zone;  // empty: none
  // Each with the consistency of clients that ask for none.
  std::vector<api::ListenUrl> listen_client_urls = {{{"localhost", 2379}, {}}};
  std::vector<api::Url> advertise_client_urls;  // empty: as listen_client_urls
  std::vector<api::Url> listen_metrics_urls;
  api::Limits limits;              // of clients' requests
  int threads = 0;                 // 0: by the CPUs this process may use
  std::uint64_t memory_limit = 0;  // bytes; 0: the cgroup's limit, or the machine's memory
  std::size_t memory_budget = 0;   // bytes; 0: by the memory limit
  std::uint64_t value_cache = 0;   // bytes; 0: by the memory limit (AddStoreFlags)
  MemoryPlan memory;               // follows from these three (ResolveMemory)
  Micros shutdown_delay = 0;       // from the signal to the end of listening; not ready meanwhile
  std::string peer_secret;         // the contents of --peer-secret-file, without the last newline
  std::string second_peer_secret;  // the same of --peer-second-secret-file
  bool peer_secret_optional = false;
  Micros hang_timeout = 120 * kSecond;       // 0: a hung process does not exit
  std::uint64_t snapshot_rate = 256U << 20;  // bytes/s of another node's state (AddStoreFlags)
  std::string write_pipeline = "auto";       // or always, or never
  Micros watch_progress_interval = 600 * kSecond;  // of watches with progress_notify
  TlsFlags tls;
  auth::Settings auth;
  bool allow_unverified_peers = false;  // AddStoreFlags
  rpc::HttpAccess http_access;
  rpc::ConnectionOptions client_connection;
  ListenFlags listen;
  TracingFlags tracing;
  load::Settings load;
  std::vector<std::string> warnings;  // to be logged
  LogLevel log_level = LogLevel::kInfo;
  LogFormat log_format = LogFormat::kJson;
  std::vector<std::string> log_outputs;  // as SetLogOutputs takes them
};

// Before anything else is logged: sets logging up as the flags say, and says what has no effect.
void BeginLog(const CommonFlags& flags);

// How this process connects to the cluster's others, and they to it.
io::TransportOptions PeerTransport(const CommonFlags& flags, const io::Hello& hello);

// The defaults are what `flags` holds now.
void AddCommonFlags(CommandLine& line, CommonFlags& flags);

// The flags of processes that have a store.
void AddStoreFlags(CommandLine& line, CommonFlags& flags);

// After parsing: reads what the TLS flags name, and checks the peer secret and PROXY protocol
// flags. `peers` as TlsFlags::Open has them.
Status OpenTls(CommonFlags& flags, const std::vector<api::Url>& peers);

// What to tell others of where this process listens: `advertised` if given, else `listening` with
// the ports bound. A wildcard host becomes `local_host` (the local address of the upstream
// connection, or the machine's).
std::vector<std::string> AdvertisedUrls(const std::vector<api::Url>& advertised,
                                        const std::vector<api::Url>& listening,
                                        std::string_view local_host);

}  // namespace coppice::process
