#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/consistency.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/stream_filter.h"
#include "common/tls/credentials.h"

namespace coppice::loadgen {

enum class Scenario : std::uint8_t {
  kPut,
  kRange,
  kMixed,
  kWatch,
  kGrant,
  kKeepAlive,
  kKube,
  kList,
  kTxn,
  kFleet
};
enum class Distribution : std::uint8_t { kUniform, kZipf, kHot };

// What the probe found at a target; see probe.h.
enum class TargetKind : std::uint8_t {
  kUnknown,
  kEtcd,         // it ignores coppice-* metadata
  kCoppice,      // reads without metadata are linearizable
  kWeakDefault,  // Coppice, and they may not be
};

struct Endpoint {
  std::string host;
  std::uint16_t port = 0;
  TargetKind kind = TargetKind::kUnknown;
  std::string probe_error{};

  std::string Name() const { return host + ":" + std::to_string(port); }
};

// The keys of --existing-keys; see existing_keys.h.
struct FoundKeys {
  std::vector<std::string> names;  // in order
  std::string end;                 // the smallest key after them
  std::uint64_t total = 0;         // under the prefix, including those that were not kept
};

// Processes whose CPU is counted together: one tier.
struct CpuGroup {
  std::string name;
  std::vector<int> pids;
};

// Where one thread's part of a run begins; see OptionsOfThread.
struct ThreadOffsets {
  int index = 0;
  std::size_t first_connection = 0;
  std::size_t first_watch_connection = 0;
  std::size_t first_watcher = 0;
};

// What `coppice-loadgen run SCENARIO` was asked for. Invariant after ParseRun: the combination
// makes sense (docs in kRunUsage).
struct Options {
  Scenario scenario = Scenario::kRange;
  std::set<std::string> given;  // the options on the command line
  std::vector<Endpoint> targets;
  // Of connections by TLS: etcdctl's flags. Any of them: all connections are.
  tls::Options tls;
  io::MakeStreamFilter filter = nullptr;
  // Connection i logs in as user i modulo `users`; see login.h.
  std::string user;  // empty: no authentication
  std::string password;
  int users = 0;                    // 0: `user` is the whole name
  std::vector<std::string> tokens;  // by user; from LogInAll, before the run

  bool etcd = false;  // a plain etcd: its serializable flag instead of coppice-* metadata

  std::uint64_t keys = 100000;
  std::uint64_t list_keys = 100;
  std::size_t value_size = 256;
  Distribution distribution = Distribution::kUniform;
  std::string prefix = "bench/";
  std::uint64_t seed = 1;
  bool existing_keys = false;              // implies that the run never writes
  std::shared_ptr<const FoundKeys> found;  // from FindExistingKeys, before the run
  std::string foreign_key;                 // from SurveyKubeStore; empty if there is none

  double read_ratio = 0.95;                                 // of a mixed run
  double list_ratio = 0;                                    // of its reads
  std::vector<ReadMode> modes = {ReadMode::kLinearizable};  // reads take them in turn
  Micros max_staleness = 500 * kMillisecond;
  Revision min_revision = 0;
  double sessions = 0;  // the part of the clients that keep one

  int threads = 1;
  ThreadOffsets thread;
  int connections = 8;
  int streams = 32;          // requests in flight per connection
  double rate = 0;           // requests/s of an open loop; 0: closed loop
  Micros send_interval = 0;  // of an open loop; 0: each request leaves when it is due
  Micros duration = 10 * kSecond;
  Micros warmup = 2 * kSecond;
  std::uint64_t operations = 0;  // requests to send, instead of warm-up and duration; 0: no limit
  bool await_start = false;      // print "ready", and start the load after a line of input
  Micros timeout = 0;            // per request; 0: none
  bool preload = false;

  int watchers = 0;
  int watch_streams = 8;
  int watch_connections = 8;

  // Of a fleet. This process plays the agents from `first_agent` on.
  std::size_t agents = 1000;
  std::size_t first_agent = 0;
  std::size_t group_size = 10;
  Micros ttl = 30 * kSecond;
  bool same_target = false;  // all agents start at the first target
  double start_rate = 1000;  // agents per second

  std::vector<CpuGroup> cpu_of;
  std::string json_path;  // "-": standard output
  bool histograms = false;
  std::string record_path;
  bool quiet = false;
};

extern const char kRunUsage[];

// `args` follow `run`: the scenario, then options. InvalidArgument says which is wrong and what is
// accepted.
StatusOr<Options> ParseRun(const std::vector<std::string>& args);

// Whether the scenario runs on an Engine, with the keys of --prefix: not leases, kube or fleet.
bool UsesEngine(Scenario scenario);
double ReadShare(const Options& options);  // of the requests; it includes lists
double ListShare(const Options& options);  // of the reads; not the pages of kube
// Whether the load has reads that follow --consistency.
bool MeasuresReads(const Options& options);

constexpr bool EtcdHas(ReadMode mode) {
  return mode == ReadMode::kLinearizable || mode == ReadMode::kSerializable;
}
// Whether the options ask for any of kEtcdLacks.
bool NeedsCoppice(const Options& options);
constexpr std::string_view kEtcdLacks =
    "etcd has no leased or bounded reads, --min-revision or --sessions";

const char* ScenarioName(Scenario scenario);
const char* DistributionName(Distribution distribution);

}  // namespace coppice::loadgen
