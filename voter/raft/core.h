#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/rng.h"
#include "common/base/time.h"
#include "voter/raft/messages.h"
#include "voter/raft/types.h"

namespace coppice::raft {

struct Config {
  NodeId id;
  Micros heartbeat_interval = 100 * kMillisecond;
  Micros election_timeout = 1000 * kMillisecond;  // T: elections start after a draw from [T, 2T]
  std::size_t append_bytes_max = 1U << 20;        // entries in one Append
  int appends_in_flight_max = 2;                  // unacknowledged appends per near peer (Progress)
  std::size_t uncommitted_bytes_max = 64U << 20;  // beyond it proposals are refused: Busy
  std::size_t window_bytes_max = 64U << 20;       // log kept in memory; older entries are asked for
  // Random for each start. It gives the IDs in this node's no-op entries (ADR 0052); 0: none.
  std::uint64_t term_id_seed = 0;
};

// --- Inputs: all that can happen to a node.

struct Timer {};  // NextDeadline() has come
struct Received {
  NodeId from;
  Message message;
};
struct Receiving {  // part of a message has arrived
  NodeId from;
};
struct Resumed {};  // this node did not run for a while, so messages may be unread
struct OwnHealth {  // holds until the next one
  Health health;
  Micros sync_age = 0;        // of the running log sync, if that is slow
  bool saves_vote = false;    // the term or vote waits for a slow sync
  bool takes_entries = true;  // false: as a follower, it has no disk space for more
  bool operator==(const OwnHealth&) const = default;
};
struct Proposal {           // encoded and checksummed by the io loop
  std::uint64_t token = 0;  // chosen by the caller, comes back in ProposeResult
  RecordKind kind = RecordKind::kCommand;
  std::string payload;
  std::uint32_t payload_crc = 0;
  std::string note{};  // for the Preface
};
// Preface is an entry that precedes the accepted proposals if any of them has a note. Its payload
// is continued with the note of each, in their order, as the protobuf field `note_field`.
struct Preface {
  RecordKind kind = RecordKind::kCommand;
  std::string payload;
  std::uint32_t note_field = 1;
};
struct Propose {
  std::vector<Proposal> proposals;
  std::optional<Preface> preface{};
};
struct ReadRoundRequest {
  std::uint64_t id = 0;  // fresh: never used before in this process
  // Nobody waits for it: it is confirmed by the next messages that leave anyway.
  bool relaxed = false;
  // A voter that was in `witness_term` after all reads of this request had arrived; 0: none. If
  // that is the leader's term, it counts towards the quorum without being asked again.
  NodeId witness{};
  Term witness_term{};
};
struct Appended {
  Term term;
  Index index;
};  // our own log is durable up to (term, index)
struct Applied {
  Index index;
};  // the state store has taken every entry up to `index`
struct EntriesRead {
  NodeId peer;
  std::vector<EntryPtr> entries;
};  // answers ReadLog; may be empty
struct PeerGone {
  NodeId peer;
};  // its process died (design: a reconnect was refused
    // or met another boot nonce)
struct TransferLeadership {
  NodeId to;
};
struct ResignLeadership {};  // this node must not lead: hand over to anyone
struct ChangeConfig {
  Configuration configuration;
  std::uint64_t token = 0;
};
struct SnapshotSaved {
  Index index;
  Term term;
  Configuration configuration;  // as of `index`
};  // installed here, WantsSnapshot having just said so; the log restarts after it
struct SnapshotFailed {};  // FetchSnapshot came to nothing; the leader will ask again
struct LogCompacted {
  Index index;  // at most what is applied
};              // the WAL no longer holds entries up to `index`

using Input =
    std::variant<Timer, Received, Propose, ReadRoundRequest, Appended, Applied, EntriesRead,
                 PeerGone, TransferLeadership, ResignLeadership, ChangeConfig, SnapshotSaved,
                 SnapshotFailed, LogCompacted, Receiving, Resumed, OwnHealth>;

// --- Effects.

struct Outbound {
  NodeId to;
  Message message;
};
struct ReadReady {
  std::uint64_t id = 0;
  Index index;
};  // confirmed: serve once applied >= index
struct ReadRefused {
  std::uint64_t id = 0;
};  // not leader (any more): ask elsewhere
struct Accepted {
  Term term;
  Index index;
};  // outcome known once `index` is applied
struct NotLeader {
  NodeId leader;
};               // nothing was appended; 0 = unknown
struct Busy {};  // nothing was appended
struct ProposeResult {
  std::uint64_t token = 0;
  std::variant<Accepted, NotLeader, Busy> outcome;
};
struct ReadLog {
  NodeId peer;
  Index from;
  Index to;
  std::size_t bytes_max = 0;
};  // from the WAL

// The leader no longer has the entries that this node needs: fetch a snapshot of `index` or later,
// from `from` or any voter, install it if WantsSnapshot and input SnapshotSaved; else
// SnapshotFailed. Asked again from time to time until then; one at a time is enough.
struct FetchSnapshot {
  NodeId from;
  Index index;
};

// What the driver must do, in this order where it matters: hard_state and append go to the log in
// one write; send_now leaves at once; send_after_durable leaves only after a sync that covers that
// write; then the driver inputs Appended{term, index} of the last entry synced. `apply` holds
// committed entries that are durable here, each index once, in order, except for those before
// BootState::window.
struct Output {
  std::optional<HardState> hard_state;
  // May overwrite: the log drops what it held from the first index on.
  std::vector<EntryPtr> append;
  std::vector<Outbound> send_now;
  std::vector<Outbound> send_after_durable;
  std::vector<EntryPtr> apply;
  std::vector<ReadReady> reads;
  std::vector<ReadRefused> reads_refused;
  std::vector<ProposeResult> proposed;
  std::vector<ReadLog> read_log;
  std::optional<FetchSnapshot> fetch_snapshot;

  bool needs_sync() const { return hard_state.has_value() || !append.empty(); }
  void Clear();
  // Adds what a later step put out, and clears it.
  void Take(Output& later);
};

enum class Role { kFollower, kPreCandidate, kCandidate, kLeader };

// What others may ask at any time between steps.
struct Status {
  Role role = Role::kFollower;
  Term term;
  NodeId leader;  // 0 = unknown
  Index commit;
  Index last_index;
  Index durable;  // our own log is on disk up to here
  Index first_in_window;
  std::uint64_t silent_leaders = 0;  // that this node has replaced (Pulse), since the start
  Micros round_trip = 0;   // of the network, from a leader to its nearest quorum; 0 = unknown
  bool appointed = false;  // it leads because its predecessor handed over
};

// A Raft node's decisions. Pure: no I/O, clock, threads or randomness of its own; the same inputs
// give the same outputs. Inputs of one turn may share one Output: the driver then writes, syncs and
// sends once for all of them (group commit).
// Source: Ongaro's thesis, "Consensus: Bridging Theory and Practice"; sections beside the rules.
class Core {
 public:
  Core(const Config& config, const BootState& boot, Rng rng, Time now);
  ~Core();
  Core(Core&&) noexcept;

  void Step(Time now, Input input, Output& out);
  Time NextDeadline() const;  // when a Timer input is due; kNever if none

  // Forgets the oldest entries that were handed out, until at most `bytes_max` are in memory. A
  // peer that needs them gets them through ReadLog. Between steps.
  void TrimWindow(std::size_t bytes_max);

  Status status() const;
  const Configuration& configuration() const;  // the newest in the log, committed or not
  Index configuration_index() const;           // of its entry
  HardState hard_state() const;  // as it is to be on disk before anything that follows is sent
  // Entries still in memory from `from` on, at most `bytes_max` (one at least), none above the
  // commit index: what the log's subscribers read. Empty if `from` is below the window or above
  // commit.
  void CommittedWindow(Index from, std::size_t bytes_max, std::vector<EntryPtr>& out) const;
  Term TermAt(Index index) const;  // 0 if it is not known
  // Up to where that member's log is durable and equal to this leader's; 0: not known.
  Index MatchOf(NodeId member) const;
  // How many entries that member lacks, without those that are merely on a long way to it. Nothing
  // unless this node leads and the member has acknowledged an append.
  std::optional<std::uint64_t> LagOf(NodeId member, Time now) const;
  // This node's own condition, or at a leader that of a member. Nothing if the member has been
  // silent for an election timeout. One that has reported no trouble in this term counts as
  // healthy.
  std::optional<Condition> ConditionOf(NodeId member, Time now) const;
  // A voter that applies entries much sooner than after `wait`. 0 if there is none, or if this node
  // does not lead or is handing over already.
  NodeId FasterVoter(Micros wait, Time now) const;
  // Whether a fetched snapshot is still needed. To be asked right before it replaces state and log,
  // with no write outstanding and no other step before SnapshotSaved: entries that were
  // acknowledged must not be thrown away for a snapshot that came late.
  bool WantsSnapshot(Index index, Term term) const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coppice::raft
