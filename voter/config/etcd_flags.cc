#include "voter/config/etcd_flags.h"

#include <fmt/format.h>

#include <string_view>

#include "common/process/flags/unsupported_flags.h"

namespace coppice::voter {
namespace {

// Why a flag has no effect, or is refused.
constexpr std::string_view kNoDiscovery =
    "discovery services are not implemented; use --initial-cluster";
constexpr std::string_view kNoBolt = "the store is RocksDB, not bbolt";
constexpr std::string_view kNoV2 = "the v2 API is not served";
constexpr std::string_view kBackgroundCompaction =
    "compacted revisions are removed in the background, at a pace that is not configurable";
constexpr std::string_view kPeerTimeout = "a peer connection is closed after 5 s without input";
constexpr std::string_view kNoRotation =
    "files in --log-outputs are not rotated; use logrotate with copytruncate";
constexpr std::string_view kLogRetention = "--snapshot-count sets how much of the log is kept";
constexpr std::string_view kGone = "etcd ignores it too";

// Ignoring these would weaken access control, misplace data or start a separate cluster.
constexpr process::UnsupportedFlag kRefused[] = {
    {"--discovery", "", kNoDiscovery},
    {"--discovery-endpoints", "", kNoDiscovery},
    {"--discovery-token", "", kNoDiscovery},
    {"--proxy", "off", "there is no v2 proxy mode; run coppice-proxy instead"},
};

constexpr process::UnsupportedFlag kIgnored[] = {
    {"--backend-batch-interval", "0", kNoBolt},
    {"--backend-batch-limit", "0", kNoBolt},
    {"--backend-bbolt-freelist-type", "map", kNoBolt},
    {"--bootstrap-defrag-threshold-megabytes", "0",
     "the store reclaims space without defragmentation"},
    {"--compact-hash-check-time", "1m", "--corrupt-check-time sets how often hashes are compared"},
    {"--compaction-batch-limit", "1000", kBackgroundCompaction},
    {"--compaction-sleep-interval", "10ms", kBackgroundCompaction},
    {"--discovery-cacert", "", kNoDiscovery},
    {"--discovery-cert", "", kNoDiscovery},
    {"--discovery-dial-timeout", "2s", kNoDiscovery},
    {"--discovery-fallback", "exit,proxy", kNoDiscovery},
    {"--discovery-insecure-skip-tls-verify", "false", kNoDiscovery},
    {"--discovery-insecure-transport", "true", kNoDiscovery},
    {"--discovery-keepalive-time", "2s", kNoDiscovery},
    {"--discovery-keepalive-timeout", "6s", kNoDiscovery},
    {"--discovery-key", "", kNoDiscovery},
    {"--discovery-password", "", kNoDiscovery},
    {"--discovery-proxy", "", kNoDiscovery},
    {"--discovery-request-timeout", "5s", kNoDiscovery},
    {"--discovery-user", "", kNoDiscovery},
    {"--downgrade-check-time", "5s", "a downgrade ends with the first downgraded voter"},
    {"--enable-log-rotation", "false", kNoRotation},
    {"--enable-pprof", "false", "Go's profiler is not available; use perf"},
    {"--enable-v2", "false", kNoV2},
    {"--experimental-enable-v2v3", "", kNoV2},
    {"--initial-election-tick-advance", "true",
     "the first election starts as soon as a quorum is connected"},
    {"--log-package-levels", "", "--log-level applies to all components"},
    {"--log-rotation-config-json", "", kNoRotation},
    {"--logger", "zap", "--log-format selects the format"},
    {"--max-snapshots", "5", kLogRetention},
    {"--max-wals", "5", kLogRetention},
    {"--memory-mlock", "false", "memory is not locked; disable swap instead"},
    {"--metrics", "basic,extensive", "all metrics are always exported"},
    {"--next-cluster-version-compatible", "false", "it only applies to etcd 3.4"},
    {"--pre-vote", "true", "every election begins with a pre-vote"},
    {"--proxy-dial-timeout", "1000", kNoV2},
    {"--proxy-failure-wait", "5000", kNoV2},
    {"--proxy-read-timeout", "0", kNoV2},
    {"--proxy-refresh-interval", "30000", kNoV2},
    {"--proxy-write-timeout", "5000", kNoV2},
    {"--raft-read-timeout", "5s", kPeerTimeout},
    {"--raft-write-timeout", "5s", kPeerTimeout},
    {"--snapshot-catchup-entries", "", kLogRetention},
    {"--strict-reconfig-check", "true",
     "member changes that would lose the quorum are always refused"},
    {"--unsafe-no-fsync", "false", "writes are always synced before they are acknowledged"},
    {"--v2-deprecation", "", kNoV2},
    {"--cluster-active-size", "", kGone},
    {"--cluster-remove-delay", "", kGone},
    {"--cluster-sync-interval", "", kGone},
    {"--config", "", kGone},
    {"--force", "", kGone},
    {"--max-result-buffer", "", kGone},
    {"--max-retry-attempts", "", kGone},
    {"--peer-heartbeat-interval", "", kGone},
    {"--peer-election-timeout", "", kGone},
    {"--retry-interval", "", kGone},
    {"--snapshot", "", kGone},
    {"--test.coverprofile", "", kGone},
    {"--test.outputdir", "", kGone},
    {"--v", "", kGone},
    {"--vv", "", kGone},
};

// Flags that older etcd releases call --experimental-NAME.
constexpr std::string_view kFormerlyExperimental[] = {
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "downgrade-check-time",
    "max-learners",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
};

}  // namespace

void AddEtcdFlags(process::CommandLine& line) {
  process::AddRefusedFlags(line, kRefused);
  process::AddIgnoredFlags(line, kIgnored);
  for (const std::string_view name : kFormerlyExperimental) {
    line.Alias(fmt::format("--experimental-{}", name), fmt::format("--{}", name));
  }
  line.Alias("--experimental-snapshot-catch-up-entries", "--snapshot-catchup-entries");
  line.Alias("--log-output", "--log-outputs");
}

}  // namespace coppice::voter
