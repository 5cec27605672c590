#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/api/urls.h"
#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/io/transport/transport.h"
#include "common/mvcc/store.h"
#include "common/node/lag.h"
#include "common/node/ports.h"
#include "common/replica/read/read_gate.h"
#include "common/replica/read_lease/messages.h"
#include "common/replica/registry/registration.h"
#include "common/replica/replica_wire.h"
#include "common/replica/tail/tail_source.h"

namespace coppice::node {

// Log is where a replica gets committed entries from, and where its read rounds go: a voter's Raft
// log (voter::RaftLog), or a learner's upstream (learner::LogTail). It is what voters and
// learners do not share. ReplicaCore steps it in each of its turns, and hands on what it gives.
// Thread: the core loop's.
class Log {
 public:
  // What a turn has for the log.
  struct Input {
    enum class Refusal : std::uint8_t { kNone, kBusy, kNotLeader };
    struct Writes {
      int loop = 0;  // the io loop that asks
      std::vector<WriteIntent> intents;
      Refusal refusal = Refusal::kNone;  // if set, the log refuses these writes
    };
    std::vector<Writes> writes;  // only where this node leads
    std::vector<std::pair<int, std::vector<std::uint64_t>>> withdrawn;  // CorePort::Withdraw
    std::vector<CoreRequest> requests;                                  // those for the leader
    std::vector<replica::ReadGate::SendRound> rounds;           // read rounds to be confirmed
    replica::RenewBundle renewals;                              // on their way to the leader
    std::vector<replica::ToGrantor> read_leases;                // for the upstream
    std::vector<replica::RegistryChangesPtr> registry_changes;  // since the last step
    bool first_of_turn = false;
    Time round_confirmed = 0;   // when the newest such round had left; 0: none
    bool stuck = false;         // the store cannot take what is committed
    bool failing = false;       // and not only because it stalls (Applier::failing)
    bool wants_reopen = false;  // the node must close and open again to load a snapshot
    Lag lag;
    LagVerdict verdict;
  };
  // What the log has for the turn.
  struct Output {
    std::vector<EntryPtr> committed;                // in order, each once
    std::vector<replica::ReadGate::Input> rounds;   // what became of read rounds
    std::optional<replica::ReadRoundReply> answer;  // the newest that another node has given
    std::vector<replica::TailSource::Input> tail;   // what subscribers are to know
    std::vector<CoreReply> replies;
    std::vector<replica::ToHolder> read_leases;  // from the upstream, in order
    bool way_changed = false;                    // signs of life go another way from now on
    // The entries that this node needs next are gone everywhere: it needs the state as of this one,
    // or a later one. Said again until it has it.
    std::optional<Index> needs_state;
  };

  virtual ~Log() = default;

  // Works on `input`, and on what has arrived since the last step. Appends to `output`.
  virtual void Step(Time now, Input input, Output& output) = 0;
  // Follows each Step, once the store has had its committed entries. Appends to `output`.
  virtual void AfterApply(Time /*now*/, Output& /*output*/) {}
  // Whether this node leads and waits for ReadIndex rounds, so that it should start them often.
  virtual bool NeedsRounds() const { return false; }
  // There is more to do in this turn.
  virtual bool HasWork() const = 0;
  virtual Time NextDeadline() const = 0;

  struct Standing {
    NodeId leader;  // 0: unknown
    Term term;
    Index commit;           // the newest committed entry that it has heard of
    bool leads = false;     // this node does: writes are proposed here
    NodeId parent{};        // whose log a learner follows; 0: nobody's
    Micros round_trip = 0;  // from a leader to its nearest quorum; 0: unknown
    Index last{};           // of a voter's log, with everything that its steps have accepted
    Index newest_change{};  // no later entry of a voter's log changes the read lease prefixes
    bool attached = false;  // Facts::attached, as far as a voter's flags and log tell
    bool log_full = false;  // a voter waits for space to write its log
    bool low_on_disk = false;
    bool keeps_memory_limit = true;  // false: the cluster depends on this voter to apply entries
    Index flush_through{};           // a flush of the store up to here would let the log shrink
    bool commit_stalled = false;     // the leader has entries that it cannot commit
    bool etcd_unreachable = false;   // from this attached voter
    std::uint64_t log_free_bytes = UINT64_MAX;  // on the disk of a voter's log
    bool may_reopen = true;                     // false: not now, as another voter may be doing so
    bool rooted = true;                         // false: a learner has no path to a voter
  };
  virtual Standing standing() const = 0;
  // The oldest uncommitted entry is not on this voter's disk yet.
  virtual bool AwaitsSync() const { return false; }
  // Signs of life can be sent towards the leader, or this node is it.
  virtual bool HasWay() const = 0;
  // The HOST:PORT of Standing::parent, or empty.
  virtual std::string UpstreamAddress() const { return {}; }
  // The leader's peer URLs by a voter's log, which its store may not have applied yet.
  virtual std::vector<std::string> LeaderUrls() const { return {}; }
  // What this node tells the registry of itself.
  virtual replica::Registration Own() const = 0;

  // --- A state that comes from another node in place of entries.
  enum class Takes : std::uint8_t { kNow, kLater, kNever };
  // Whether the state after that entry may take the place of this node's, with all of its log.
  virtual Takes TakesState(Index /*index*/, Term /*term*/) const { return Takes::kNever; }
  // Durably drops the entries on disk, after kNow. Runs on a worker thread, while the log is not
  // stepped.
  virtual Status Discard(Index /*index*/) { return OkStatus(); }
  // It has: kNow was the answer, with no step since. The log goes on after it.
  virtual void StateTaken(Index /*index*/, Term /*term*/) {}
  // A snapshot has replaced entries that the log has given out already. The log stays as it is.
  virtual void SkippedTo(Index /*index*/) {}
  // Other nodes that have a store, for as long as the registry knows none.
  virtual std::vector<api::Url> Neighbors() const { return {}; }

  // --- Results of writes.
  // The first and the last entry whose result somebody waits for; the last is below the first if
  // nobody does.
  virtual std::pair<Index, Index> Awaited() const { return {Index(1), Index(0)}; }
  // The store has taken these entries; `out` has their results, which may be moved away.
  virtual void Applied(std::span<const EntryPtr> entries, mvcc::ApplyOutput& out) = 0;
  // What became of the writes of that loop.
  virtual std::vector<WriteOutcome> TakeOutcomes(int /*loop*/) { return {}; }

  // --- Entries on this node's disk.
  // The oldest one; 0: there are none, as this node keeps no log.
  virtual Index first_index() const { return Index(0); }
  // Entries [from, to] of what was given out as committed: at least one, about `bytes_max`. None if
  // `from` is below first_index().
  virtual StatusOr<std::vector<EntryPtr>> Read(Index /*from*/, Index /*to*/,
                                               std::size_t /*bytes_max*/) const {
    return std::vector<EntryPtr>();
  }

  // Keeps at most `bytes_max` of the committed entries in memory, until more are added.
  virtual void TrimCache(std::size_t /*bytes_max*/) {}
  // The memory limit has changed.
  virtual void Resize(const MemoryPlan& /*plan*/) {}

  // Who hears of a connection that is neither for the log tail nor for requests. Null: refused.
  virtual io::ConnectionHandler* Accept(const io::Hello& /*hello*/) { return nullptr; }
};

}  // namespace coppice::node
