#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "common/base/metrics.h"
#include "common/mvcc_types/ops.h"
#include "common/rpc/server.h"

namespace coppice::api {

// A set of alarms: bit N stands for mvcc::AlarmType N.
using AlarmBits = std::uint32_t;
constexpr AlarmBits BitOf(mvcc::AlarmType type) {
  return 1U << static_cast<unsigned>(type);
}

// Not an alarm, but it travels with them: the cluster has diverged from the attached etcd.
constexpr AlarmBits kDivergedBit = 1U << 8;

constexpr const char* kCommitStalled = "the leader cannot commit writes: check the voters' disks";
constexpr const char* kNoDataYet = "it does not have the cluster's data yet";

// How a process is, for whoever asks by HTTP. The reasons are one line each, empty if all is well.
struct HealthStatus {
  bool has_leader = true;
  AlarmBits alarms = 0;          // raised by any member
  std::string no_quorum = {};    // why linearizable reads would not be answered
  std::string not_serving = {};  // why clients should go elsewhere, the quorum apart
  std::string hang = {};         // which thread is hung; fails every endpoint
  std::string memory = {};       // what this node lacks, if the data is too large for its limit
  bool stalled = false;          // it makes no progress, and `not_serving` says why
  bool joining = false;          // it has not had the cluster's data yet, so all reads would wait
  std::string certificate = {};  // HttpSources::certificate
};

// Where the answers come from; called on the loop that serves the request.
struct HttpSources {
  std::function<HealthStatus()> health = {};   // null: all is well
  const metrics::Registry* metrics = nullptr;  // null: no /metrics
  bool client_port = false;
  // Returns why no client can complete a TLS handshake, if so. Only /readyz asks. May be null.
  std::function<std::string()> certificate = {};
};

// Answers plain HTTP on the client port and the metrics port as etcd does:
// - /health: JSON. 503 with an alarm (`exclude=NOSPACE`, repeatable) or without a leader, data
//   or progress (`serializable=true` ignores these three, as a restart would not fix them).
// - /livez, /readyz: text, of checks that are paths below them too (/readyz/linearizable_read).
//   `exclude=CHECK`, repeatable; `verbose` lists them.
// - /version: 503 on the client port of a joining node, because balancers use it as a check.
// - /metrics.
// - /proxy/health, /proxy/metrics: grpc-proxy's names for /health and /metrics.
// Anything else is 404.
rpc::HttpHandler MakeHttpHandler(HttpSources sources);

}  // namespace coppice::api
