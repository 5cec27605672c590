#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"
#include "common/node/condition.h"
#include "common/node/etcd_question.h"
#include "common/replica/membership.h"
#include "common/replica/registry/registration.h"
#include "common/replica/registry/registry.h"
#include "common/replica/version/cluster_version.h"
#include "voter/leader/lessor.h"

// What a process's io loops and its core loop say to each other. Everything crosses by value in one
// post per turn and direction; in the one-loop form it is a plain call.
namespace coppice::node {

class EventFeed;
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
  std::uint64_t quota_bytes = 0;  // --quota-backend-bytes; 0: the default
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

// That the members of the cluster be changed.
struct MemberQuestion {
  int loop = 0;             // the io loop that asks
  std::uint64_t token = 0;  // its name for it
  replica::MemberChange change;
};
struct MemberAnswer {
  int loop = 0;
  std::uint64_t token = 0;
  Status status;                  // not OK: nothing was changed, or the outcome is unknown
  bool not_leader = false;        // nothing was: the leader is to be asked
  NodeId member{};                // that the change was about
  replica::Membership members{};  // from now on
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
  // Hands leadership to that voter, if this process leads; who leads then shows in the facts.
  virtual void MoveLeader(NodeId to) = 0;
  // If this process leads; MembersChanged follows.
  virtual void ChangeMembers(MemberQuestion question) = 0;
  // Starts a downgrade to `target`, or cancels it with 0, if this process leads. The result shows
  // in the facts.
  virtual void SetDowngrade(MinorVersion /*target*/) {}
  // Gives the store's unused space back, in the background; Defragmented follows on every loop.
  virtual void Defragment() = 0;
  // Erased follows on every loop once the rows are gone that compactions have released.
  virtual void AwaitErased() = 0;
  // The loop has watchers (or none any more): whether it wants Events.
  virtual void WantEvents(int loop, bool wanted) = 0;
  // Where the loops take their events. Null in the one-loop form: they come with ViewPublished.
  virtual std::shared_ptr<EventFeed> event_feed() { return nullptr; }
  // About leases, of which only the leader knows when they end. LeasesAnswered follows.
  virtual void AskLessor(std::vector<replica::Lessor::Question> questions) = 0;
  // For the attached etcd, if this process leads. EtcdAnswered follows.
  virtual void AskEtcd(std::vector<EtcdQuestion> /*questions*/) {}
  // Sessions of simple tokens that are in use, for the next tick if this process leads.
  virtual void SessionsUsed(std::vector<std::uint64_t> /*sessions*/) {}
  // The newest committed entry that this node's log has heard of.
  virtual Index commit() const { return {}; }
  // The same, or the index of a later ReadIndex round, which tells of entries that were not sent.
  virtual Index leader_commit() const { return {}; }
  // A loop's clients have begun to read a prefix (ReadLeaseBoard::Admission).
  virtual void ReadLeaseWanted() {}
  // Since when that loop has tried in vain to connect to the leader for writes; kNever: it is over.
  virtual void ForwardingDown(int /*loop*/, Time /*since*/) {}
  // Signs of life that came over one of loop `loop`'s connections, on their way to the leader.
  virtual void Renewals(int loop, replica::RenewBundle bundle) = 0;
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
  virtual void Defragmented(const Status& status) = 0;
  virtual void Erased() {}  // CorePort::AwaitErased
  virtual void LeasesAnswered(const std::vector<replica::Lessor::Answer>& /*answers*/) {}
  virtual void MembersChanged(const MemberAnswer& /*answer*/) {}
  virtual void EtcdAnswered(const std::vector<EtcdAnswer>& /*answers*/) {}
  virtual void FactsChanged(const FactsPtr& facts) = 0;
  // The registry's next change; the first one is its whole contents.
  virtual void RegistryChanged(const replica::RegistryChangesPtr& /*changes*/) {}
};

}  // namespace coppice::node
