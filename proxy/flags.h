#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/api/urls.h"
#include "common/mvcc_types/event_memory.h"
#include "common/process/flags/flags.h"
#include "common/process/srv_peers.h"
#include "proxy/pool/connection_plan.h"

namespace coppice::proxy {

// ResolverFlags says how the proxy registers for etcd's naming resolver.
struct ResolverFlags {
  std::string prefix;  // empty: it does not register
  std::int64_t ttl_s = 0;
  std::string address;  // empty: that of its first advertised client URL
};

struct ProxyOptions {
  process::CommonFlags flags;
  std::vector<api::Url> upstreams;  // peer addresses of voters or learners
  process::SrvRecords srv;          // used if there are no upstreams
  process::LookAgain look_again;    // set if the upstreams come from `srv`
  std::string key_namespace;        // put before every key of a request
  ResolverFlags resolver;
  std::size_t watch_buffer_bytes = std::size_t{256} << 20;  // of all loops together
  bool watch_buffer_follows_limit = false;                  // no flag has set it
  Micros election_timeout = kSecond;                        // the voters'
  std::size_t connections_per_thread = 1;
  ConnectionPlanOptions connections;              // no flag sets them
  std::optional<mvcc::EventLimits> event_limits;  // for tests; none: they follow the budget
};

// coppice-proxy's command line. Empty: go on; otherwise the program's exit code.
std::optional<int> ParseFlags(int argc, const char* const* argv, ProxyOptions& options);

}  // namespace coppice::proxy
