#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/consistency.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc/testing/kv.h"
#include "common/mvcc_types/key_range.h"
#include "common/mvcc_types/ops.h"
#include "test/sim/ports.h"

// What simulated clients did and saw, for the checkers. All times are true time.
namespace coppice::sim {

using mvcc::testing::Kv;

enum class OpKind : std::uint8_t {
  kRange,
  kPut,
  kDelete,
  kTxn,
  kCompact,
  kMemberList,
  kStatus,
  kHashKv,
  kAlarm,  // GET
};

enum class Outcome : std::uint8_t {
  kPending,
  kOk,
  kRefused,  // answered with an error that says that nothing was done
  kUnknown,  // of a mutation: it may have been done; of a read: not answered
};

// One Authenticate call.
struct LoginRecord {
  std::string user;
  std::string password;
  std::string endpoint;
  Time invoke = 0;
  Time end = 0;  // 0: it was pending when the run ended
  Status status;
  std::string token;
};

// Returns the refusal of the caller that an error message or cancel reason names, or kNone.
mvcc::Error RefusalIn(std::string_view message);

// A unary operation. A read that was repeated is recorded as its last attempt alone, which is the
// one that was answered.
struct OpRecord {
  std::uint64_t number = 0;
  OpKind kind = OpKind::kRange;
  bool mutation = false;
  std::string tag;                     // of a mutation (test/check/oracle.h); empty: a compaction
  const LoginRecord* login = nullptr;  // whose token it carried; null: none
  int client = 0;
  std::string endpoint;
  NodeRole role = NodeRole::kVoter;
  Consistency consistency;
  bool in_session = false;     // min_revision is the highest revision that this client had seen...
  bool own_write = false;      // ...which was that of its own mutation
  bool other_cluster = false;  // the session revision names another cluster's id on purpose
  std::string request;
  std::string response;
  Time invoke = 0;
  Time end = 0;
  Micros timeout = 0;  // as the client set it; 0: the server's
  int attempts = 0;
  Outcome outcome = Outcome::kPending;
  Status status;
  Time heard_at = 0;             // as in CallEnd
  std::uint64_t connection = 0;  // as in CallEnd
  bool given_up = false;         // it was to be repeated, and the run ended
  Revision revision = 0;         // header.revision
  std::uint64_t member = 0;
  std::string served_by;  // trailers; empty: none came
  std::string served_as;  // the consistency level
  Micros staleness = -1;  // -1: not told
};

inline bool ServedByLease(const OpRecord& op) {
  return op.served_as == "leased";
}
// Whether its keys and its rights are promised to be current. Its header may still lag.
inline bool ReadsCurrentKeys(const OpRecord& op) {
  return WithoutLease(op.consistency.mode) == ReadMode::kLinearizable;
}

struct WatchEvent {
  bool is_delete = false;
  Kv kv;
  std::optional<Kv> prev;
};

struct WatchReply {
  Time at = 0;
  std::int64_t watch_id = 0;
  Revision header = 0;
  bool created = false;
  bool canceled = false;
  Revision compact_revision = 0;
  std::string reason;
  bool fragment = false;
  std::vector<WatchEvent> events;
};

struct WatchCreated {  // a create request, in the order they were sent
  Time sent = 0;
  mvcc::KeyRange range;
  Revision start = 0;
  bool prev_kv = false;
  bool no_put = false;
  bool no_delete = false;
  bool progress_notify = false;
  bool fragment = false;
  std::int64_t watch_id = 0;  // asked for; 0: the server's choice
  bool resumed = false;       // goes on where a lost stream stopped
};

struct WatchCanceled {  // a cancel request
  Time sent = 0;
  std::int64_t watch_id = 0;
};

struct Unread {  // the client read nothing of a stream in [from, to)
  Time from = 0;
  Time to = kNever;
};

// One Watch call.
struct StreamRecord {
  std::uint64_t number = 0;
  int client = 0;
  std::string endpoint;
  NodeRole role = NodeRole::kVoter;
  Consistency consistency;
  bool by_default = false;  // it sent no coppice-consistency
  bool in_session = false;
  bool in_namespace = false;           // its ranges and events are recorded with their full keys
  const LoginRecord* login = nullptr;  // as in OpRecord
  Status status;                       // if the call ended with one
  Time opened = 0;
  Time ended = 0;  // 0: it was open when the run ended
  std::vector<WatchCreated> creates;
  std::vector<WatchCanceled> cancels;
  std::vector<WatchReply> replies;
  std::vector<Unread> unread;  // one after the other
};

// Whether the watch may open without a ReadIndex round on a stream that is otherwise linearizable.
inline bool SkipsRound(const StreamRecord& stream, const WatchCreated& watch) {
  return stream.by_default && watch.start != 0;
}

// What one client did with one lease, and was told of it.
struct LeaseCall {
  enum class Kind : std::uint8_t { kGrant, kPut, kRenew, kAsk, kRevoke };
  Kind kind = Kind::kGrant;
  std::string endpoint;
  Time sent = 0;
  Time end = 0;
  bool ok = false;     // answered
  bool lives = false;  // said so, as answer to kGrant, kRenew or kAsk
};
constexpr std::string_view kLeasedKeys = "k/lease";  // begin so; no operation puts any
struct LeaseRecord {
  std::int64_t id = 0;   // never used twice
  std::int64_t ttl = 0;  // seconds
  int client = 0;
  std::vector<LeaseCall> calls;  // one after the other
};

// The one lock and election that clients contend for. No operation writes its keys.
constexpr std::string_view kLockName = "job";
inline bool IsLockKey(std::string_view key) {
  return key.starts_with(kLockName);
}

// The clients of the lasting phase record no operations. Their keys may be in a namespace.
constexpr std::string_view kPatientKeys = "core/";
inline bool IsPatientKey(std::string_view key) {
  return key.find(kPatientKeys) != std::string_view::npos;
}

// One call of a client that contends for it.
struct LockCall {
  enum class Kind : std::uint8_t { kGrant, kAcquire, kProclaim, kRelease, kRevoke };
  Kind kind = Kind::kGrant;
  std::int64_t lease = 0;
  std::string endpoint;
  Time sent = 0;
  Time end = 0;
  bool ok = false;
  Revision revision = 0;  // in the header of an acquisition
};

// One Observe call.
struct ObserveRecord {
  struct Leader {
    Time at = 0;
    Revision revision = 0;  // of the header
    Kv kv;
  };
  std::string endpoint;
  std::vector<Leader> leaders;
};

// One client with a cache.
struct CacheRecord {
  std::string prefix;
  std::vector<const OpRecord*> calls;            // its operations that a server has answered
  std::vector<std::unique_ptr<OpRecord>> reads;  // those that the cache has served
};

struct RunHistory {
  std::vector<std::unique_ptr<OpRecord>> ops;
  std::vector<std::unique_ptr<StreamRecord>> streams;
  std::vector<std::unique_ptr<LeaseRecord>> leases;
  std::vector<std::unique_ptr<LoginRecord>> logins;
  std::vector<std::unique_ptr<LockCall>> lock_calls;
  std::vector<std::unique_ptr<ObserveRecord>> observers;
  std::vector<std::unique_ptr<CacheRecord>> caches;
  Time healed_at = 0;    // 0: never
  Time settling_at = 0;  // clients began nothing from here on; 0: never
};

// A line for reports.
std::string Describe(const OpRecord& op);
std::string Describe(const StreamRecord& stream);
std::string Describe(const LeaseRecord& lease);  // a line for each call
std::string Describe(const LoginRecord& login);
std::string Describe(const WatchReply& reply);
std::string Describe(const WatchEvent& event);
std::string Describe(const Kv& kv);

}  // namespace coppice::sim
