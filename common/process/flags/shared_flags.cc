#include "common/process/flags/shared_flags.h"

#include <algorithm>

#include "absl/strings/str_split.h"
#include "common/base/status.h"

namespace coppice::process {
namespace {

// The list names etcd's flags rather than ours, so that a new flag of ours needs no entry.
constexpr std::string_view kSharedFlags =
    "advertise-client-urls auth-token auth-token-ttl auto-compaction-mode "
    "auto-compaction-retention auto-tls bcrypt-cost cert-file cipher-suites "
    "client-cert-allowed-hostname client-cert-auth client-crl-file corrupt-check-time cors "
    "data-dir debug discovery-srv discovery-srv-name distributed-tracing-address "
    "distributed-tracing-instance-id distributed-tracing-sampling-rate "
    "distributed-tracing-service-name election-timeout enable-distributed-tracing "
    "enable-grpc-gateway feature-gates force-new-cluster grpc-keepalive-interval "
    "grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist "
    "initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token "
    "key-file listen-client-http-urls listen-client-urls listen-metrics-urls listen-peer-urls "
    "log-format log-level log-outputs max-concurrent-streams max-learners max-request-bytes "
    "max-txn-ops name peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname "
    "peer-cert-file peer-client-cert-auth peer-client-cert-file peer-client-key-file "
    "peer-crl-file peer-key-file peer-trusted-ca-file quota-backend-bytes "
    "self-signed-cert-validity snapshot-count socket-reuse-address socket-reuse-port "
    "tls-max-version tls-min-version trusted-ca-file wal-dir warning-apply-duration "
    "warning-unary-request-duration watch-progress-notify-interval ";

}  // namespace

bool IsSharedWithEtcd(std::string_view flag) {
  const auto names = absl::StrSplit(ToAbsl(kSharedFlags), ' ');
  return std::find(names.begin(), names.end(), ToAbsl(flag.substr(2))) != names.end();
}

}  // namespace coppice::process
