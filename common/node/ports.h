#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"
#include "common/node/condition.h"
#include "common/node/core_requests.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registration.h"
#include "common/replica/registry/registry.h"
#include "common/replica/version/cluster_version.h"

// What a process's io loops and its core loop say to each other. Everything crosses by value in one
// post per turn and direction; in the one-loop form it is a plain call.
namespace coppice::node {

struct NodeTracing;
class ReadLeaseBoard;

// A member of the cluster as the registry and the configuration show it.
using Members = std::vector<replica::Registration>;

// The part of Facts that the core loop derives in every turn.
struct TurnFacts {
  Condition condition;
  NodeId leader;           // 0 = unknown
  bool is_leader = false;  // this process is it: writes are proposed here
  Term term;               // the highest seen
  NodeId parent;           // whose log this learner tails; 0 = none
  bool attached = false;   // keys and leases belong to an etcd (ADR 0044), or may
  // While compacted rows are being erased, the size of the index before; otherwise 0.
  std::uint64_t unerased_index_bytes = 0;

  bool operator==(const TurnFacts&) const = default;
};

// What the core knows and io loops answer from, published when it changes. Immutable.
struct Facts : TurnFacts {
  std::uint64_t cluster_id = 0;
  NodeId node;
  bool learner = false;  // this process is a read learner
  mvcc::AttachMode attach_mode = mvcc::AttachMode::kNone;
  std::uint64_t leader_changes = 0;        // the first leader included
  std::shared_ptr<const Members> members;  // voters and what is registered
  std::vector<std::string> leader_urls{};  // Log::LeaderUrls
  std::uint64_t registry_version = 0;
  replica::MembershipPtr membership{};  // without members: it has never changed
  std::vector<std::pair<NodeId, mvcc::AlarmType>> alarms;
  std::uint64_t defragmentations = 0;  // that have ended
  std::uint64_t quota_bytes = 0;       // --quota-backend-bytes; 0: the default
  replica::ClusterVersionPtr version = std::make_shared<const replica::ClusterVersion>();
  MinorVersion cluster_version = kUnknownVersion;  // version->Current()
  std::shared_ptr<ReadLeaseBoard> read_leases{};   // null until the core has started

  bool operator==(const Facts&) const = default;
};
using FactsPtr = std::shared_ptr<const Facts>;

// A command on its way into the log.
struct WriteIntent {
  std::uint64_t token = 0;  // the io loop's name for it
  std::string payload;      // mvcc::EncodeCommand
  std::uint32_t payload_crc = 0;
  mvcc::CommandCost cost{};
  std::string source{};  // for its stamp (stamp_entry.h)
  // For HeldWrites:
  Time deadline = kNever;
  std::uint64_t user = 0;    // a hash of the name
  std::uint64_t client = 0;  // a hash of the connection's address
};

struct WriteOutcome {
  enum class Kind : std::uint8_t {
    kApplied,      // `result` has the answer
    kNotProposed,  // certainly not in the log: it may be sent elsewhere
    kBusy,         // not in the log: the queue is full
    kUnknown,      // was in the log of a leader that stepped down; another entry took its place
    kHeld,         // waits for read leases; another outcome follows, unless it is withdrawn
  };
  std::uint64_t token = 0;
  Kind kind = Kind::kUnknown;
  Term term;
  mvcc::CommandResult result;
  Index index{};           // of the entry, if it was applied
  std::uint64_t keys = 0;  // as in api::Served
  Micros work = 0;
};

struct CommitIndexes {
  Index local;   // the newest committed entry that this node's log has heard of
  Index leader;  // or the index of a later ReadIndex round, which tells of entries not yet sent
};

// CorePort is what io loops may ask of the core loop. Thread: any io loop's.
class CorePort {
 public:
  virtual ~CorePort() = default;
  // Loop `loop` moved its waiting reads into asked[slot]. See ReadGate::LocalWaiting.
  virtual void ReadsWait(int loop, int slot, Micros paused, Micros slack) = 0;
  virtual void Propose(int loop, std::vector<WriteIntent> intents) = 0;
  // Nobody awaits these writes any more. Those that are still held are dropped.
  virtual void Withdraw(int loop, std::vector<std::uint64_t> tokens) = 0;
  // A batch of the loop's CoreChannel. The replies come with IoPort::Complete.
  virtual void Submit(int loop, std::vector<CoreRequest> requests) = 0;
  // The loop has watchers (or none any more): whether it wants Events.
  virtual void WantEvents(int loop, bool wanted) = 0;
  virtual CommitIndexes commit() const { return {}; }
  // A loop's clients have begun to read a prefix (ReadLeaseBoard::Admission).
  virtual void ReadLeaseWanted() {}
  // Since when that loop has tried in vain to connect to the leader for writes; kNever: it is over.
  virtual void ForwardingDown(int /*loop*/, Time /*since*/) {}
};

// IoPort is what the core loop tells an io loop. Thread: that loop's.
class IoPort {
 public:
  virtual ~IoPort() = default;
  // The reads in asked[slot] may be served: what they wait for is applied and published.
  virtual void ServeAsked(int slot) = 0;
  // A newer view is out: `revision` is the newest that it added (0: none), `events` the batches, if
  // this loop wants them and there is no EventFeed. The view itself may be seen before.
  virtual void ViewPublished(Revision revision, const std::vector<mvcc::EventBatchPtr>& events) = 0;
  virtual void WritesDone(std::vector<WriteOutcome> outcomes) = 0;
  virtual void Complete(const std::vector<CoreReply>& replies) = 0;
  virtual void FactsChanged(const FactsPtr& facts) = 0;
  // The registry's next change; the first one is its whole contents.
  virtual void RegistryChanged(const replica::RegistryChangesPtr& /*changes*/) {}
};

}  // namespace coppice::node
