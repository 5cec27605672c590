#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/base/time.h"
#include "common/base/version.h"
#include "common/io/transport/figure_frames.h"
#include "common/load/usage.h"
#include "common/replica/replica_wire.h"
#include "common/ui/event_log.h"
#include "common/ui/load_window.h"

// What a process tells the status page about itself, and its encoding in frame kFigures
// (docs/internals/formats.md). Counters run from the start of the process; the page computes the
// rates. Pure.
namespace coppice::ui {

constexpr std::size_t kLoopsMax = 64;
constexpr std::size_t kProxiesMax = 256;  // in one frame
constexpr std::size_t kKeptPathsMax = 4;

// The positions are those of api::RequestLatency, and determine the field numbers on the wire.
constexpr std::array<std::string_view, 5> kRequestKinds = {"linearizable", "bounded",
                                                           "serializable", "write", "leased"};

// These are values on the wire.
enum class ArchiveState : std::uint8_t { kNone, kCurrent, kBehind, kInGap };
struct ArchiveFigures {
  ArchiveState state = ArchiveState::kNone;
  Micros age = 0;  // of the last moment that can be restored
};

struct Figures {
  NodeId id;
  std::string version;
  std::optional<replica::NodeState> state;
  NodeId parent;  // a learner's upstream

  std::uint64_t started_us = 0;  // since the Unix epoch
  std::uint64_t clock_us = 0;    // the process's own clock when it was sampled
  std::uint64_t own_alarms = 0;  // NodeState::alarms that this member has raised
  std::uint64_t errors = 0;      // failed calls of its clients
  std::uint64_t forwarded_reads = 0;
  std::uint64_t merged_reads = 0;  // at a proxy, with an identical read
  std::uint64_t queued_reads = 0;  // at a proxy, because no backend had capacity
  std::uint64_t watchers = 0;      // of its own clients
  // A proxy's upstream subscriptions, or those that a voter or learner serves.
  std::uint64_t subscriptions = 0;

  // At a voter or learner: the list of prefixes for read leases, without the prefixes themselves.
  std::uint64_t read_lease_list_version = 0;
  std::uint64_t read_lease_prefixes = 0;
  std::uint64_t read_lease_duration_us = 0;
  std::uint64_t read_leases_held = 0;
  // Leased reads of those prefixes with and without a lease. They restart with each list version.
  std::uint64_t read_lease_local_reads = 0;
  std::uint64_t read_lease_fallback_reads = 0;

  // At a voter: its mvcc::AttachMode. Only the leader knows the others.
  std::uint64_t attach_mode = 0;
  std::uint64_t attach_connected = 0;  // 1 if it is connected to etcd
  std::uint64_t attach_lag_us = 0;
  std::uint64_t attach_lag_revisions = 0;
  std::uint64_t attach_etcd_alarms = 0;  // as NodeState::alarms
  std::uint64_t attach_etcd_size_bytes = 0;
  std::uint64_t attach_etcd_quota_bytes = 0;

  std::uint64_t resident_bytes = 0;
  std::uint64_t memory_limit_bytes = 0;
  std::uint64_t memory_needed_bytes = 0;  // at a voter or learner
  std::uint64_t quota_used_bytes = 0;
  std::uint64_t quota_bytes = 0;  // at a voter
  std::uint64_t nonvoters = 0;    // members that have no vote yet
  std::uint64_t nonvoter = 0;     // 1 if this is one of them

  std::uint64_t unapplied_entries = 0;  // that a voter or learner knows to be committed
  std::uint64_t handshakes_waiting = 0;
  std::uint64_t logins_waiting = 0;  // at a voter or learner

  std::uint64_t stamps_ahead_us = 0;  // of the voters' clock, at a voter

  std::uint64_t kept_stores = 0;        // at a learner
  std::vector<std::string> kept_paths;  // of the oldest of them
  std::uint64_t archive_state = 0;      // at a learner: an ArchiveState
  std::uint64_t archive_age_us = 0;

  std::uint64_t namespaces_digest = 0;  // of its NamespaceList; 0 if it has no namespace

  std::vector<ClusterEvent> events;  // that a voter has seen, oldest first

  // Successful calls of its own clients, by kRequestKinds, in the buckets of metrics::Histogram.
  using Buckets = std::array<std::uint64_t, metrics::Histogram::kBuckets>;
  std::array<Buckets, kRequestKinds.size()> latency{};
  std::vector<LoopFigures> loops;
  std::optional<coppice::load::Usage> usage;  // of its own clients
  std::optional<NodeLoad> load;
  std::string unready;  // why /readyz fails, if it does
  // A sentence for each certificate or CA file.
  std::vector<std::string> invalid_certificates;
  std::vector<std::string> due_certificates;

  void SetKeptStores(std::vector<std::string> paths);
  void AddLatency(std::size_t kind, const metrics::Histogram& histogram);
};

// The plain numbers of Figures, with their field numbers on the wire and their names in JSON.
struct FigureField {
  std::uint32_t number;
  std::string_view name;
  std::uint64_t Figures::*member;
};
constexpr std::array<FigureField, 36> kFigureFields = {{
    {16, "started_us", &Figures::started_us},
    {17, "clock_us", &Figures::clock_us},
    {18, "own_alarms", &Figures::own_alarms},
    {19, "errors", &Figures::errors},
    {20, "forwarded_reads", &Figures::forwarded_reads},
    {21, "merged_reads", &Figures::merged_reads},
    {22, "queued_reads", &Figures::queued_reads},
    {23, "watchers", &Figures::watchers},
    {24, "subscriptions", &Figures::subscriptions},
    {25, "read_lease_list_version", &Figures::read_lease_list_version},
    {26, "read_lease_prefixes", &Figures::read_lease_prefixes},
    {27, "read_lease_duration_us", &Figures::read_lease_duration_us},
    {28, "read_leases_held", &Figures::read_leases_held},
    {29, "read_lease_local_reads", &Figures::read_lease_local_reads},
    {30, "read_lease_fallback_reads", &Figures::read_lease_fallback_reads},
    {31, "attach_mode", &Figures::attach_mode},
    {32, "attach_connected", &Figures::attach_connected},
    {33, "attach_lag_us", &Figures::attach_lag_us},
    {34, "attach_lag_revisions", &Figures::attach_lag_revisions},
    {61, "attach_etcd_alarms", &Figures::attach_etcd_alarms},
    {62, "attach_etcd_size_bytes", &Figures::attach_etcd_size_bytes},
    {63, "attach_etcd_quota_bytes", &Figures::attach_etcd_quota_bytes},
    {35, "resident_bytes", &Figures::resident_bytes},
    {36, "memory_limit_bytes", &Figures::memory_limit_bytes},
    {37, "quota_used_bytes", &Figures::quota_used_bytes},
    {38, "quota_bytes", &Figures::quota_bytes},
    {39, "nonvoters", &Figures::nonvoters},
    {40, "nonvoter", &Figures::nonvoter},
    {41, "memory_needed_bytes", &Figures::memory_needed_bytes},
    {42, "kept_stores", &Figures::kept_stores},
    {44, "unapplied_entries", &Figures::unapplied_entries},
    {45, "handshakes_waiting", &Figures::handshakes_waiting},
    {46, "logins_waiting", &Figures::logins_waiting},
    {47, "stamps_ahead_us", &Figures::stamps_ahead_us},
    {50, "archive_age_us", &Figures::archive_age_us},
    {51, "archive_state", &Figures::archive_state},
}};

// The namespaces of one node's listeners.
struct NamespaceList {
  std::uint64_t digest = 0;
  std::vector<std::string> names;
};

// The payload of frame kFigures: the sender's figures, and those of the proxies it was asked for.
struct Sample {
  Figures own;
  std::vector<Figures> proxies;
  std::vector<NamespaceList> namespaces;
};

std::string EncodeSample(const Sample& sample);
// False if `bytes` are malformed or over a limit. Unknown fields are skipped.
bool DecodeSample(std::string_view bytes, Sample& out);

// The payload of frame kFiguresRequest.
struct FiguresRequest {
  bool with_proxies = false;
  bool stopping = false;  // the sender is stopping cleanly
  // If set, asks for the namespace lists that do not have these digests.
  std::optional<std::set<std::uint64_t>> known_namespaces{};
};

std::string EncodeFiguresRequest(const FiguresRequest& request);
FiguresRequest DecodeFiguresRequest(std::string_view bytes);

}  // namespace coppice::ui
