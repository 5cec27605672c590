#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/node_role.h"
#include "common/base/rng.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "test/sim/coverage.h"

// What simulated clients see of the simulated world, and what the checkers get after a run. The
// world drives a Workload; a Workload never touches a process except through a Call, which goes
// over the simulated network into the process's gRPC edge (api::Edge, api::WatchEdge).
// Everything runs on one thread, in the order of (time, sequence).
namespace coppice::sim {

// A client address of a process. It keeps its index for the whole run, up or down.
struct Endpoint {
  std::string name;  // v1.., l1.., p1..
  NodeRole role = NodeRole::kVoter;
};

// How a call ended; exactly once, after the last message.
struct CallEnd {
  Status status;
  std::vector<std::pair<std::string, std::string>> trailers;
  // Nothing of it reached the process: refused, or the connection never opened. Any other
  // Unavailable, DeadlineExceeded or Cancelled leaves a mutation's outcome unknown.
  bool certainly_not_sent = false;
  // Of a call that was not answered: when the other end of its connection was last heard.
  Time heard_at = 0;
  std::uint64_t connection = 0;  // of a call that was answered; unique in a run
};

class CallEvents {
 public:
  virtual ~CallEvents() = default;
  // Before the first message, if the response headers have metadata.
  virtual void OnHeaders(const std::vector<std::pair<std::string, std::string>>& /*headers*/) {}
  virtual void OnMessage(std::string_view message) = 0;
  virtual void OnEnd(const CallEnd& end) = 0;
};

// The request headers. Empty strings are not sent.
struct CallOptions {
  std::string path;           // "/etcdserverpb.KV/Range"
  std::string consistency;    // coppice-consistency
  std::string max_staleness;  // coppice-max-staleness
  std::string min_revision;   // coppice-min-revision
  std::string token;
  bool has_leader = false;
  bool in_keys = false;  // at the listener with kKeysNamespace
  Micros timeout = 0;    // grpc-timeout, by the client's clock; 0: none
};

// The client's end of a call, unary or streaming. Destroying it cancels the call: no event follows.
// May be destroyed from within its events.
class Call {
 public:
  virtual ~Call() = default;
  virtual void Send(std::string message) = 0;
  virtual void HalfClose() = 0;
  // false: the client stops reading, so that the server's unsent bytes pile up.
  virtual void SetReading(bool reading) = 0;
};

// What one client has: a machine with a clock of its own, and addresses.
class ClientWorld {
 public:
  using TimerId = std::uint64_t;
  virtual ~ClientWorld() = default;
  virtual int index() const = 0;      // 0..clients-1
  virtual Time TrueNow() const = 0;   // the simulation's own time: for records and checkers only
  virtual Time LocalNow() const = 0;  // the client's clock
  virtual Rng& rng() = 0;             // a stream of this client alone
  virtual TimerId After(Micros delay, std::function<void()> task) = 0;  // by the client's clock
  virtual void Cancel(TimerId id) = 0;
  virtual const std::vector<Endpoint>& endpoints() const = 0;
  // The connection to an endpoint is made by the first call and shared by later ones; when it is
  // lost all its calls end as Unavailable.
  virtual std::unique_ptr<Call> Open(int endpoint, const CallOptions& options,
                                     CallEvents& events) = 0;
};

// A run goes through these in order.
enum class Phase : std::uint8_t {
  kWarmUp,    // no faults
  kFaults,    // a random subset of faults
  kLasting,   // in some runs: only a core is healed (lasting.h)
  kHealed,    // no faults any more; clients go on
  kSettling,  // clients begin nothing new; what is pending must end, watchers must catch up
};

// In runs with a lasting phase, each node has a further listener with each of these namespaces.
constexpr std::string_view kNamespace = "a/";      // for the patient clients
constexpr std::string_view kKeysNamespace = "k/";  // has all keys that RequestDraw writes
constexpr std::uint16_t kKeysPort = 2382;

constexpr int kBcryptCost = 4;  // the lowest, about 1 ms

// Whether and how a run uses authentication.
struct AuthOptions {
  bool on = false;
  Micros enable_after = 0;  // from the start of the run
  Micros token_ttl = 300 * kSecond;
  Micros change_pause = 500 * kMillisecond;   // the mean time between changes to users and roles
  Micros request_pause = 150 * kMillisecond;  // and between one user's requests
};

// Whether and how a run uses read leases.
struct ReadLeaseOptions {
  bool on = false;
  Micros change_pause = 5 * kSecond;      // the mean time between changes to the list
  Micros read_pause = 25 * kMillisecond;  // and between leased reads, at all endpoints together
  int writes_per_duration = 2;            // under all prefixes together
  // A lease that is shorter than this may expire on its way to the farthest learner.
  Micros useful_duration = 0;
};

struct WorkloadOptions {
  std::uint64_t seed = 0;
  int clients = 3;
  int voters = 1;
  int learners = 0;
  int proxies = 1;
  // Of all clients together, when nothing is in their way.
  double operations_per_second = 60;
  // Watch streams that stay unread to the end (plan.h).
  int stalled_watchers = 0;
  int lease_holders = 2;    // the first of the clients
  int lock_contenders = 0;  // likewise
  int caches = 0;           // likewise
  bool namespaces = false;  // the nodes have the listener with kKeysNamespace
  AuthOptions auth;
  ReadLeaseOptions read_leases;
  // What `--shrink` left out: operations whose number is not below this are not begun.
  std::uint64_t operations_max = UINT64_MAX;
};

// The committed log as one voter has it.
struct VoterLog {
  std::string name;
  Index first;                    // of `entries`
  std::vector<EntryPtr> entries;  // up to the voter's commit index
};

// A process that holds a store, after the run.
struct StoreState {
  std::string name;
  NodeRole role = NodeRole::kVoter;
  NodeId id;
  Index applied;
  std::int64_t revision = 0;
  std::int64_t compact_revision = 0;
  std::uint32_t hash = 0;  // HashKV of `revision`
  std::set<std::string> leased_prefixes;
};

// What is known after a run.
struct Aftermath {
  std::vector<VoterLog> logs;      // of the run as a whole, then of every voter that is up
  std::vector<StoreState> stores;  // every voter and learner that is up
  // The slowest and the fastest clock of a process against true time: a duration D measured by a
  // process is between D / clock_rate_max and D / clock_rate_min in true time.
  double clock_rate_min = 1;
  double clock_rate_max = 1;
  double client_clock_rate_min = 1;  // of the clients, whose caches measure their own staleness
  bool clocks_jump = false;          // forward, while there are faults
  // How long events may take to a client that reads, in quiet times (plan.h); 0: not judged.
  Micros delivery_max = 0;
  std::vector<Time> committed_at;  // of each entry of logs[0]: when its leader knew
  Micros token_ttl = 0;            // 0: tokens never expire
  bool faultless = false;          // no fault or membership change was planned
  std::map<std::string, std::vector<Time>> starts;  // of each endpoint's processes, ascending
};

struct Violation {
  std::string property;  // "L1", "W10", ...
  std::string what;      // the operation, the revisions, and the trace around it
};

// The clients of a run and what checks them. One per run.
class Workload {
 public:
  virtual ~Workload() = default;
  // The worlds outlive the workload.
  virtual void Start(const std::vector<ClientWorld*>& clients) = 0;
  virtual void OnPhase(Phase phase) = 0;
  // In kHealed: what the read lease scenario still has to see before the phase may end, or an empty
  // string. That is a write under a prefix, and then a read that a lease serves at this endpoint.
  virtual std::string AwaitedAt(const std::string& endpoint) const = 0;
  // In kSettling: nothing is pending, and every watcher has reached the highest revision that was
  // acknowledged. Asked every 100 ms or so.
  virtual bool Settled() const = 0;
  // What is not settled, in a line, for the report of a liveness violation.
  virtual std::string Unsettled() const = 0;
  // Root's token for the operator's calls; empty while there is none.
  virtual std::string RootToken() = 0;
  // Operations that ended in success; too few make the run invalid.
  virtual std::uint64_t Succeeded() const = 0;
  // Violations seen while running (at most a few); asked now and then, so that a run ends early.
  virtual const std::vector<Violation>& Violations() const = 0;
  // All checkers, over the whole run. Not called if the world itself found a violation that leaves
  // no log to compare with.
  virtual std::vector<Violation> Check(const Aftermath& aftermath) = 0;
  virtual void Count(Coverage& coverage) const = 0;
  // Of everything the clients saw, in order: part of the trace hash.
  virtual std::uint64_t Digest() const = 0;
};

std::unique_ptr<Workload> MakeWorkload(const WorkloadOptions& options);

}  // namespace coppice::sim
