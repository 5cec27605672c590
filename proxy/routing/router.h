#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/consistency.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/types/key_range.h"
#include "common/replica/replica_wire.h"
#include "proxy/routing/crowding.h"
#include "proxy/routing/hedge_policy.h"
#include "proxy/routing/outlier.h"
#include "proxy/routing/spread.h"

namespace coppice::proxy {

// A proxy loop's name for a connection to a voter or learner; given by Router::Add, reused after
// Remove.
using BackendId = std::uint32_t;

// A range that is to be watched, as Want::watch has it. The same in every proxy of every release.
std::uint64_t HashOfWatched(const mvcc::KeyRange& range);

// What choosing a backend needs to know of a request.
struct Want {
  bool leader = false;  // a write or an administrative request; else a read or a watch
  ReadMode mode = ReadMode::kLinearizable;
  Micros max_staleness = -1;  // -1 = unbounded
  Revision min_revision = 0;
  std::optional<std::uint64_t> watch{};  // HashOfWatched of its range
  // Proxies with consecutive places watch a range at different nodes.
  std::size_t watch_place = 0;
  // Only one that is fresher than this one, on which a watch is and which is no longer fresh.
  std::optional<BackendId> fresher_than{};
  NodeId node{};  // this node and no other; 0: any
  bool backup = false;
  bool costly = false;        // a read, as ReadCosts predicts
  Revision own_revision = 0;  // only a node that is known to have it
};

struct RouterOptions {
  std::uint32_t reads_max = 256;       // in flight on a node that does not say how many
  Micros silence_max = 1 * kSecond;    // states come twice a second: one silent for so long hangs
  Micros cut_off_after = 3 * kSecond;  // no confirmed round for 3 election timeouts
  // Of a leader, once another one leads. Its states come each 100 ms while it is used.
  Micros deposed_silence_max = 250 * kMillisecond;
  // Between two rounds' ages, else they count as equal: reports come when they come.
  Micros fresher_by = 500 * kMillisecond;
};

// Chooses the voter or learner that gets a request. It knows each by what its own connection
// reports: no view is shared with others (docs/internals/architecture.md, "Proxies").
//
// Reads go where there is room. Each node says how many reads it takes from this connection; the
// router fills the nodes in an order that is the same for all proxies:
// - learners, then followers, the leader last;
// - among learners, or followers, those of the proxy's zone first;
// - then the nearer first, by powers of two of the network's round trip;
// - among those, by their ids.
// So few nodes serve while there is little to do, and their read rounds are full. When nobody has
// room the first in order is returned, and HasRoom says that the read should wait.
//
// Costly reads gain little from shared rounds. They go to the least loaded node instead (spread.h).
//
// Latency overrides that order (ADR 0033). An ejected node (outlier.h) comes after the leader, so
// it gets only reads that the others have no room for. A node that is far, compared with the
// nearest one that serves (distance.h), comes after all near ones, even full ones: it gets only
// reads that have waited for them longer than it would take to answer.
//
// How fresh a node is does not matter: a read waits for its round wherever it is. Only a node
// without a confirmed round for 3 election timeouts comes after all others; a serializable read
// does not mind, and prefers such a learner to a voter. Nodes that are down, draining, or have not
// said anything yet get nothing. Those that are not ready get only reads whose bound they meet as
// they are: without a quorum nobody is ready.
//
// A watch goes to the learner that comes first for its range by rendezvous hashing (Thaler and
// Ravishankar, 1998): all proxies choose the same one, which encodes an event once for all, and a
// learner that comes or goes moves only its share. One that says that it is overloaded is passed
// over. A watch whose node is no longer fresh moves to a node only whose last round is newer, or,
// if its own takes nothing new, that is fresh: it ends at the freshest, and does not go to and fro.
//
// Writes go to the voter that says of itself that it leads (of two, the one of the higher term);
// else to a voter that knows of a leader, which forwards; else to such a learner.
//
// A backup goes where a linearizable read would, if that node is fresh. Otherwise, as without a
// quorum, it goes to the node that has applied the most.
//
// Pure: reports and `now` in, a choice out. Thread: its loop's.
class Router {
 public:
  struct Probe {
    NodeId node;
    ReadMode mode = ReadMode::kLinearizable;
    Micros round_trip = 0;
  };

  explicit Router(const RouterOptions& options);

  BackendId Add();
  void Remove(BackendId id);
  void Up(BackendId id);
  void Down(BackendId id);
  void Heard(BackendId id, const replica::NodeState& state, Time now);
  // Bytes arrived at that time. On a narrow link the next report queues behind them, so the last
  // one still counts as current. The backend itself enforces each read's consistency.
  void Received(BackendId id, Time at);
  // A response of that node has shown that it has the revision.
  void Reached(NodeId node, Revision revision, Time now);
  void GoingAway(BackendId id);  // kGoAway: drains from now on
  // The network's share of a round trip to it; 0: unknown, taken for near.
  void SetRoundTrip(BackendId id, Micros round_trip);
  void SetOtherZone(BackendId id, bool other) { backends_[id].other_zone = other; }

  // At the start of a turn's choices, what is outstanding on each: requests, and the reads of them.
  void BeginTurn(Time now);
  void SetOutstanding(BackendId id, std::size_t requests, std::size_t reads,
                      std::size_t costly = 0);
  void Sent(BackendId id, bool read, bool costly = false) {
    Backend& backend = backends_[id];
    ++backend.requests;
    backend.reads += read ? 1 : 0;
    backend.costly += costly ? 1 : 0;
  }

  // `avoid`: one that just refused or lost the request; chosen only if there is no other.
  std::optional<BackendId> Choose(const Want& want, std::optional<BackendId> avoid = {});
  // For a read that has `waited` because no near node has room: a far one that has, if any.
  std::optional<BackendId> ChooseFar(const Want& want, Micros waited) const;
  // The best node, ready or not, that has been heard from since then.
  std::optional<BackendId> ChooseHeardSince(const Want& want, Time since) const;
  // The best other node for a late read at `first`, with or without room.
  std::optional<BackendId> ChooseForHedge(const Want& want, BackendId first) const;
  // Whether a read may be sent there now. False of a choice: nobody has room for it.
  bool HasRoom(BackendId id) const;
  // How often a read went past the first in order, as that had no room.
  std::uint64_t spilled() const { return spilled_; }
  // How often the first in order had room again after that.
  std::uint64_t came_back() const { return came_back_; }
  // Whether the last costly read went to a busy node, and no learner had time to spare.
  bool overflowed() const { return overflowed_; }
  // Whether, since this was last asked, a read went to a voter because no learner had room, or
  // found none anywhere: another learner would help.
  bool TakeLackOfRoom() { return std::exchange(lacks_room_, false); }

  // It has answered a read that was sent at `sent_at`.
  void Answered(BackendId id, ReadMode mode, Time sent_at, Time now) {
    backends_[id].answered_at = now;
    Time& newest = backends_[id].newest_answered[LatencyClassOf(mode)];
    newest = std::max(newest, sent_at);
  }
  void AnsweredCostly(BackendId id, Micros latency) {
    Micros& average = backends_[id].costly_latency;
    average += (latency - average) / (average == 0 ? 1 : 4);
  }
  bool HeardSince(BackendId id, Time time) const { return backends_[id].heard_at > time; }
  bool AnsweredSince(BackendId id, Time time) const { return backends_[id].answered_at > time; }
  // Whether it has answered a similar read that was sent after `sent_at`.
  bool AnsweredLater(BackendId id, ReadMode mode, Time sent_at) const {
    return backends_[id].newest_answered[LatencyClassOf(mode)] > sent_at;
  }
  // It says that it is overloaded, or has at least half the reads that it accepts.
  bool Saturated(BackendId id) const;
  // Its event loop or a read worker has no time to spare. Nodes before 0.10 do not report that.
  bool Busy(BackendId id) const;
  // Its reads are expected to queue, because the load needs several backends.
  bool Crowded(BackendId id) const { return crowding_.Explains(now_, backends_[id].state.busy); }

  // These three are Outlier's, for a backend.
  bool LostRace(BackendId id, ReadMode mode, Time now);
  std::vector<Probe> TakeProbes(Time now);
  bool Probed(BackendId id, bool timely, Time now);
  bool Ejected(BackendId id) const { return backends_[id].outlier.ejected(); }
  // True once after a backend was ejected or readmitted, or became far or near.
  bool TakeOrderChanged();

  Micros RoundTrip(BackendId id) const { return backends_[id].round_trip; }
  // The round trip to the nearest node that serves and is not ejected; kNever if there is none.
  Micros Nearest() const;

  // The connection to that node, if it is up and neither silent nor draining.
  std::optional<BackendId> Find(NodeId node) const;
  // Who leads, as far as this loop's connections say.
  std::optional<BackendId> Leader() const;
  bool Usable(BackendId id) const;  // up, ready, not draining
  bool Silent(BackendId id) const;
  // It hangs, and another leads in a later term: the writes that it was sent will get no answer.
  bool LeftBehind(BackendId id) const;
  bool SpokeLately(BackendId id) const;  // within 3 election timeouts
  bool Fresh(BackendId id) const;        // a round was confirmed within 3 election timeouts
  bool Serves(BackendId id) const { return Usable(id) && !Silent(id) && Fresh(id); }
  // How stale an answer of this one would be, at most, if it got no round since its last report;
  // -1 = never confirmed.
  Micros BelievedStaleness(BackendId id) const;
  const replica::NodeState* StateOf(BackendId id) const;  // null before the first
  // It has lately reported a leader. A learner must also be fresh.
  bool KnowsLeader(BackendId id) const;
  bool AnyMakesProgress() const;  // knows a leader, and is ready
  std::size_t usable() const;
  bool AnySpokeLately() const;
  bool AnyReady() const;  // usable, and spoke lately
  bool AnyServesSerializable() const;

 private:
  struct Backend {
    bool exists = false;
    bool up = false;
    bool heard = false;
    replica::NodeState state;
    Time heard_at = 0;
    std::size_t requests = 0;  // outstanding
    std::size_t reads = 0;     // of them
    std::size_t costly = 0;    // of those
    Micros costly_latency = 0;
    std::uint32_t distance = 0;  // 0: below a millisecond; each step doubles it
    Micros round_trip = 0;
    bool far = false;
    bool other_zone = false;
    bool stalled = false;  // it has not reported since it was ejected
    Time answered_at = 0;
    std::array<Time, kLatencyClasses> newest_answered{};  // when that read was sent
    Outlier outlier;
  };

  std::optional<BackendId> ChooseForRead(const Want& want, std::optional<BackendId> avoid);
  std::optional<BackendId> ChooseForCostly(const Want& want, std::optional<BackendId> avoid);
  std::optional<BackendId> ChooseForLeader(std::optional<BackendId> avoid) const;
  std::optional<BackendId> ChooseForBackup(std::optional<BackendId> avoid);
  template <typename Filter>
  std::optional<BackendId> ChooseHealthy(const Want& want, const Filter& eligible) const;
  void Reorder();
  void MarkFar();
  void NoteCrowding();
  std::uint32_t ReadsMax(const Backend& backend) const;
  BackendId PlaceWatch(const Want& want, std::optional<BackendId> avoid, BackendId best) const;
  std::uint32_t RankForRead(BackendId id, const Want& want) const;
  static bool Before(const Backend& a, const Backend& b, const Want& want);
  static bool Talks(const Backend& backend);
  bool Suits(BackendId id, const Want& want) const;
  bool MayServe(BackendId id, const Want& want) const;
  bool Silent(const Backend& backend) const;
  bool CutOff(const Backend& backend) const;
  bool Fresher(const Backend& backend, BackendId than) const;
  Micros Believed(const Backend& backend) const;

  RouterOptions options_;
  std::vector<Backend> backends_;
  std::optional<BackendId> turns_choice_;    // for plain linearizable reads, this turn
  std::vector<SpreadCandidate> candidates_;  // kept for its memory
  Crowding crowding_;
  std::uint64_t draw_ = 0;
  std::uint64_t spilled_ = 0;
  std::uint64_t came_back_ = 0;
  bool spilling_ = false;  // the last read that found room
  bool lacks_room_ = false;
  bool overflowed_ = false;
  bool far_marked_ = true;  // Backend::far is up to date
  bool any_far_ = false;
  bool order_changed_ = false;
  Time now_ = 0;
};

}  // namespace coppice::proxy
