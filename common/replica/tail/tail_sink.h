#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/rng.h"
#include "common/base/time.h"
#include "common/replica/replica_wire.h"
#include "common/replica/tail/relay_return.h"
#include "common/replica/tail/tail_buffer.h"
#include "common/replica/tail/upstream_list.h"
#include "common/replica/tail/upstream_patience.h"
#include "common/replica/tail/zone_plan.h"

namespace coppice::replica {

struct TailSinkConfig {
  std::uint64_t cluster_id = 0;  // 0 = not known yet: the first upstream's is adopted
  NodeId self;
  std::size_t buffer_bytes_max = 16U << 20;  // received and not yet applied
  Micros heartbeat = 100 * kMillisecond;     // of upstreams' TailState and of idle rounds
  Micros connect_timeout = 1 * kSecond;      // until the upstream's first TailState
  Index served{};                            // before a crash
};

// The learner's end of the log tail: chooses an upstream, subscribes at its own (index, term), and
// gives out each committed entry once, in order (docs/internals/formats.md, "Log tail").
//
// Choice: configured upstreams before those of the registry, any before the leader, at random among
// equals; one that failed waits out its back-off. Refused: one whose path contains this node, one
// that is too deep, one of another cluster; one without a voter above it is asked last. Switches
// when the connection dies, or when no round was completed in 3 heartbeats, or only such as were
// sent more than 10 ago, and another upstream reports a newer one; later where rounds take long, or
// where the upstreams before had not completed one either, and for 30 s after such a switch. Not
// while it is being sent its backlog or a large entry, behind which the answers to its rounds wait.
// After Behind a voter fills the gap, then the sink returns to the relay it came from.
//
// If a voter says Behind, the sink searches for the entries: it asks each other voter and
// configured upstream once, and then wants a snapshot. A sink without any entries wants one at
// once, because that costs less than replaying a whole log.
//
// The upstreams of a ZonePlan come before all others. A sink that has caught up also leaves a
// working upstream for a better one of the plan, once that one has reported a recent round.
// Outside its plan, it returns in the same way to a configured relay that it had to leave.
//
// An overflow plan only causes such moves, and plays no part in replacing an upstream that has
// failed. It yields to a configured relay, and leads to a node that is much farther away only from
// the leader to a follower.
//
// Below `served`, it tries all candidates in turn and follows any that has newer entries, even one
// without a voter above it. It asks for a snapshot once a candidate has said Behind twice.
//
// Pure. Thread: the core loop. `link` names one connection attempt and is never reused.
class TailSink {
 public:
  using Candidate = UpstreamList::Candidate;

  struct Timer {};
  struct Candidates {  // all there are now: configuration and registry
    std::vector<Candidate> list;
    ZonePlan zone{};  // names candidates by their IDs
  };
  struct ConnectionUp {
    std::uint64_t link = 0;
  };
  struct ConnectionLost {  // or could not be made
    std::uint64_t link = 0;
  };
  template <typename Message>
  struct OnLink {
    std::uint64_t link = 0;
    Message message;
  };
  using State = OnLink<TailState>;
  using Entries = OnLink<TailEntries>;
  using Behind = OnLink<TailBehind>;
  using Refused = OnLink<TailRefused>;
  struct Receiving {  // part of a frame has arrived
    std::uint64_t link = 0;
  };
  struct Diverged {};      // the upstream's leader lacks an entry that this node has
  struct RoundCompleted {  // by the read gate, over the current link
    Time sent_at = 0;
  };
  struct Applied {
    Index index;
  };
  struct SnapshotInstalled {  // answers need_snapshot; also the state at start, unless empty
    Index index;
    Term term;
    std::uint64_t cluster_id = 0;  // 0 = unchanged
  };
  using Input =
      std::variant<Timer, Candidates, ConnectionUp, ConnectionLost, State, Entries, Receiving,
                   Behind, Refused, Diverged, RoundCompleted, Applied, SnapshotInstalled>;

  struct Path {
    std::vector<NodeId> nodes;  // [self, ..., root]
    bool rooted = false;        // the root is a voter
    bool operator==(const Path&) const = default;
  };
  struct Connect {
    std::uint64_t link = 0;
    std::string address;
  };
  using SendSubscribe = OnLink<TailSubscribe>;
  struct SendCredit {
    std::uint64_t link = 0;
    std::uint32_t bytes = 0;
  };
  // To be carried out in this order. `upstream` is the read gate's: a link (UpstreamDown, then
  // UpstreamUp) or 0 (UpstreamDown).
  struct Output {
    std::vector<std::uint64_t> disconnect;
    std::optional<std::uint64_t> upstream;
    std::vector<Connect> connect;
    std::vector<SendSubscribe> subscribe;
    std::vector<SendCredit> credit;
    std::vector<EntryPtr> apply;
    std::optional<Path> path;        // for the own TailSource
    bool need_snapshot = false;      // nothing more comes until SnapshotInstalled
    bool other_history = false;      // a voter has not what this node has: its cluster began anew
    std::vector<std::string> notes;  // for the log: why an upstream was left
  };

  TailSink(const TailSinkConfig& config, Rng rng);

  void Step(Time now, const Input& input, Output& out);
  Time NextDeadline() const;

  bool wants_snapshot() const { return wants_snapshot_; }  // nothing comes before it has one
  Index last_index() const { return last_index_; }         // received, perhaps not applied
  Index commit() const { return commit_; }                 // the newest that an upstream told of
  void ResizeBuffer(std::size_t bytes_max) { buffer_.Resize(bytes_max); }
  std::size_t buffered_bytes() const { return buffer_.bytes(); }
  std::uint64_t upstream() const { return current_.id; }  // link; 0 = none
  std::string upstream_address() const { return current_.address; }
  NodeId leader() const { return leader_; }  // as the upstream says; 0 = unknown
  const UpstreamList& upstreams() const { return peers_; }
  bool rooted() const { return path_.rooted; }
  Term leader_term() const { return leader_term_; }
  NodeId upstream_id() const { return path_.nodes.size() > 1 ? path_.nodes[1] : NodeId(0); }

 private:
  using Peer = UpstreamList::Peer;
  enum class Purpose : std::uint8_t {
    kReplace,  // there is no upstream, or it is stuck
    kReturn,   // to the upstream that said Behind
    kMove,     // to a better upstream of the zone plan, or back to a configured relay
  };
  struct Link {
    std::uint64_t id = 0;  // 0 = none
    std::string address;
    Time since = 0;  // of the attempt, then of the subscription
    Purpose purpose = Purpose::kReplace;
    Micros handshake = 0;       // how long it took to connect, which measures the distance
    Term term{};                // of its leader
    Index backlog{};            // what the upstream had committed at the subscription
    Time entries_due = kNever;  // during a search
  };

  void On(Time now, const Timer&, Output& out);
  void On(Time now, const Candidates& in, Output& out);
  void On(Time now, const ConnectionUp& in, Output& out);
  void On(Time now, const ConnectionLost& in, Output& out);
  void On(Time now, const State& in, Output& out);
  void On(Time now, const Entries& in, Output& out);
  void On(Time now, const Receiving& in, Output& out);
  void On(Time now, const Behind& in, Output& out);
  void On(Time now, const Refused& in, Output& out);
  void On(Time now, const Diverged&, Output& out);
  void On(Time now, const RoundCompleted& in, Output& out);
  void On(Time now, const Applied& in, Output& out);
  void On(Time now, const SnapshotInstalled& in, Output& out);

  void Act(Time now, Output& out);
  void Search(Time now, Output& out);
  void WantSnapshot(Time now, Output& out);
  void ExpireProbe(Time now, Output& out);
  std::string Objection(const TailState& state) const;
  void OnProbeState(Time now, const TailState& state, Output& out);
  void OnCurrentState(Time now, const TailState& state, Output& out);
  void StartProbe(Time now, Peer& peer, Purpose purpose, Output& out);
  void StartMove(Time now, Output& out);
  bool Wanted(Time now, const TailState& state) const;
  void Adopt(Time now, const TailState& state, Output& out);
  void Leave(Time now, const std::string& why, bool failed, Output& out);
  void DropProbe(Time now, bool failed, Output& out);
  void SetPath(Path path, Output& out);
  void GrantCredit(Output& out);
  bool TakeEntry(const EntryPtr& entry, std::string& error, Output& out);
  void NoteCommit(Index commit);
  Peer* TakeVoterTurn(Time now);
  Peer* Pick(Time now);
  int Rank(Time now, const Peer& peer) const;
  Time StuckAt() const;
  Time MoveAt() const;
  Time RelayAt() const;
  Time NextTry() const;
  bool MayReturn() const;
  bool Recovering() const { return last_index_ < config_.served; }

  const TailSinkConfig config_;
  Rng rng_;
  std::uint64_t cluster_id_;
  UpstreamList peers_;
  ZonePreference zone_;
  RelayReturn relay_return_{config_.self};
  Link current_;
  Link probe_;
  std::uint64_t last_link_ = 0;
  int failed_probes_ = 0;       // since the last subscription or TakeVoterTurn
  Time probe_pause_until_ = 0;  // between looks at others while stuck
  std::string home_;            // the upstream that said Behind; empty = none
  Path path_;
  NodeId leader_;
  Term leader_term_;
  // The leader of another history, and its term. Its log may since have outgrown this node's.
  std::optional<std::pair<NodeId, Term>> foreign_leader_;
  UpstreamPatience patience_{config_.heartbeat};
  std::optional<Time> search_until_;  // set while it asks others for entries that a voter lacks
  bool wants_snapshot_ = false;
  Index last_index_;
  Term last_term_;
  Index commit_;
  TailBuffer buffer_{config_.buffer_bytes_max};
};

}  // namespace coppice::replica
