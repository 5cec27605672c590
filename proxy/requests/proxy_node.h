#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/node.h"
#include "common/api/urls.h"
#include "common/auth/rules.h"
#include "common/base/due_queue.h"
#include "common/base/metrics.h"
#include "common/base/rng.h"
#include "common/io/fair_order.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"
#include "common/io/turns.h"
#include "proxy/pool/pool.h"
#include "proxy/requests/coalescer.h"
#include "proxy/requests/member_calls.h"
#include "proxy/requests/term_floor.h"
#include "proxy/routing/hedge_policy.h"

namespace coppice::proxy {

// What watches need of a loop's connections (watches.h).
class WatchEvents {
 public:
  virtual ~WatchEvents() = default;
  virtual void OnWatchFrame(std::uint64_t connection, const io::Frame& frame) = 0;
  virtual void OnConnectionLost(std::uint64_t connection) = 0;
  virtual void OnConnectionStale(std::uint64_t connection) = 0;
  virtual void OnConnectionFresh(std::uint64_t connection) = 0;
  // Pool::FindWatchHome came to choose others for some ranges.
  virtual void OnWatchHomesMoved() = 0;
  virtual bool HasWatches(std::uint64_t connection) const = 0;
};

// What one loop of a proxy does with requests: gathers those of a turn, lets identical reads share,
// sends each where the router says, and gives the answers back.
//
// A read whose backend is lost or says Unavailable is sent elsewhere; a mutation only when it was
// certainly not done (NotProposed): otherwise its client hears that the outcome is unknown. What
// finds no backend waits for one until its deadline, so that neither a dying learner nor a change
// of leader is an error while there is time.
//
// A Range or read-only Txn that is late is hedged: it is also sent to a second backend, and the
// first answer counts. A backend that keeps losing such races is ejected (ADR 0033).
//
// Backends check every request, and send their rules before any answer or event that depends on
// them. A client that shares another's read is checked here, against those rules, when the answer
// comes. If it fails, its read is sent again by itself, for a backend to refuse. The proxy itself
// refuses only what a backend has allowed under older rules than the proxy's. Thread: its loop's.
class ProxyNode final : public api::Node,
                        private Pool::Owner,
                        private Voters,
                        private io::TurnTask {
 public:
  struct Options {
    Pool::Options pool;
    std::uint64_t seed = 0;
    metrics::Registry* metrics = nullptr;  // null: nothing is counted
    Coalescer::Options coalescer;
    HedgeOptions hedging{};
    auth::Settings auth{};
    const Clock* clock = nullptr;     // needed for JWTs
    TermFloor* term_floor = nullptr;  // shared by the proxy's loops; null for a single loop
    api::JwtVerifier::Offload jwt_worker{};
  };

  ProxyNode(io::Loop& loop, io::Transport& transport, const Options& options);
  ~ProxyNode() override;

  void Start() { pool_.Start(); }
  void Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) override;
  api::Authenticator* authenticator() override { return &authenticator_; }

  void SetWatches(WatchEvents* watches) { watches_ = watches; }
  // Hears of every change of backends, their states and the registry, within the turn it came in.
  void SetOnChange(std::function<void()> on_change) { on_change_ = std::move(on_change); }
  // Another cluster is at the upstreams' addresses (Pool::Owner::OnReplaced).
  void SetOnReplaced(std::function<void(std::uint64_t cluster_id)> on_replaced) {
    on_replaced_ = std::move(on_replaced);
  }

  const TermFloor& term_floor() const { return term_floor_; }
  Pool& pool() { return pool_; }
  const Pool& pool() const { return pool_; }
  bool ready() const { return pool_.router().usable() > 0; }
  std::size_t waiting() const { return coalescer_.requests(); }

 private:
  class GroupReplier;
  class ProbeReplier;
  // What became of a group so far; by the group's slot.
  struct Trip {
    std::uint32_t generation = 0;
    std::uint32_t attempt = 0;  // grows when one ends (GroupReplier)
    bool may_repeat = false;
    bool may_hedge = false;
    bool hurried = false;  // is not kept waiting for a backend until its deadline
    int tries = 0;
    Want want;
    BackendId sent_to = 0;           // last
    std::optional<BackendId> avoid;  // it could not do it
    Time parked_at = 0;              // since when nobody was found for it; 0 = it was sent
    std::int64_t place = 0;          // among those that wait for room; 0 = it does not wait
    Time held_at = 0;                // since when it does
    Time sent_at = 0;
    Time hedged_at = 0;  // 0 = this attempt has no hedge in flight
    BackendId hedged_to = 0;
  };
  // An answer in parts that is wanted whole.
  struct Gathering {
    GroupId id;
    std::uint64_t total = 0;
    std::unique_ptr<api::PartSource> source;
    std::string bytes;
  };
  struct Counters {
    metrics::Counter* coalesced = nullptr;
    metrics::Counter* retried = nullptr;
    metrics::Counter* unknown = nullptr;
    metrics::Counter* spilled = nullptr;
    metrics::Counter* came_back = nullptr;
    metrics::Counter* held = nullptr;
    metrics::Counter* hedged = nullptr;
    metrics::Counter* hedges_won = nullptr;
    metrics::Counter* ejected = nullptr;
    metrics::Counter* readmitted = nullptr;
  };

  void OnTurn(Time now) override;
  void OnChange() override;
  void OnRoom() override;
  void OnTick() override;
  void OnLost(std::vector<links::Unanswered> left) override;
  void OnNotProposed(links::Unanswered request) override;
  bool MayRepeat(const api::Replier& replier) const override;
  void OnRegistry() override { OnChange(); }
  void OnReplaced(std::uint64_t cluster_id) override;
  void OnWatchFrame(std::uint64_t connection, const io::Frame& frame) override;
  void OnConnectionLost(std::uint64_t connection) override;
  void OnConnectionStale(std::uint64_t connection) override;
  void OnConnectionFresh(std::uint64_t connection) override;
  void OnWatchHomesMoved() override;
  bool HasWatches(std::uint64_t connection) const override;

  void Send(NodeId voter, const api::Request& request,
            std::unique_ptr<api::Replier> replier) override;
  std::vector<const replica::Registration*> Unreachable() const override;
  Time Now() const override { return loop_.now(); }

  void Answered(GroupId id, std::span<const std::string_view> pieces, const api::Served& served);
  void AnsweredInParts(GroupId id, std::uint64_t total, std::unique_ptr<api::PartSource> source);
  void DetachUnauthorized(GroupId id);
  // Returns whether the group may have the answer of `backend`. If not, it is refused or retried.
  bool PassesNewestRules(GroupId id, BackendId backend);
  // The groups go on as `from` would have.
  void ContinueTrip(Trip from, const std::vector<GroupId>& groups);
  void TakeRules(std::uint64_t connection, std::string_view update);
  void Gather(std::list<Gathering>::iterator it);
  void Refused(GroupId id, const Status& status, bool not_proposed);
  bool TryElsewhere(GroupId id, Trip& trip, const Status& status);
  enum class Routed { kDone, kHeld };
  Routed Route(GroupId id, Time now);
  void EndAttempt(GroupId id);
  void Pause(GroupId id, Time until);
  void Strand(GroupId id, Time now);
  void Hold(GroupId id);
  void RouteParked(Time now);
  void RouteHeld(Time now);
  Routed RouteSlot(std::uint32_t slot, Time now);
  void LeaveParked(std::uint32_t slot);
  void Expire(Time now);
  Time NextTurn(Time now) const;
  Trip& TripOf(GroupId id) { return trips_[id.slot]; }
  const Trip& TripOf(GroupId id) const { return trips_[id.slot]; }
  void BeginTrip(GroupId id, const api::Request& request, bool read, bool retry_safe);
  void Count(metrics::Counter* counter);

  void AddHedgingMetrics(metrics::Registry& registry);
  void HedgeLate(Time now);
  // Returns when to try again; kNever if the hedge was sent.
  Time Hedge(GroupId id, Time now);
  void NoteAnswer(GroupId id, bool hedge, bool by_lease);
  void Ejected(BackendId backend);
  void Probed(NodeId node, bool timely);

  io::Loop& loop_;
  TermFloor own_term_floor_;
  TermFloor& term_floor_;
  WatchEvents* watches_ = nullptr;
  std::function<void()> on_change_;
  std::function<void(std::uint64_t)> on_replaced_;
  auth::RulesPtr rules_;                          // null until a backend has sent any
  std::map<std::uint64_t, Index> backend_rules_;  // the last Rules::index sent on each connection
  api::Authenticator authenticator_;
  Counters counters_;
  Coalescer coalescer_;
  std::vector<Trip> trips_;
  std::vector<GroupId> to_send_;
  // Slots of groups that are with no backend: those that pause before they are sent again, those
  // that nobody was found for, by when they give up, and reads that nobody has room for, by
  // their places in fair_.
  DueQueue pausing_;
  DueQueue stranded_;
  DueQueue held_;
  io::FairOrder fair_;        // the order of held_
  bool more_room_ = false;    // than was filled with them in this turn
  std::size_t retrying_ = 0;  // of the stranded, since the last news
  Time retry_at_ = 0;         // before, news do not stir up a crowd again
  HedgePolicy hedging_;
  DueQueue late_;  // slots of reads that are with one backend, by when they are late
  std::list<Gathering> gathering_;
  bool changed_ = false;  // stranded requests may have somewhere to go
  bool closing_ = false;
  Time expire_at_ = 0;
  io::Turns turns_;
  Pool pool_;  // last: its end answers what is outstanding
};

}  // namespace coppice::proxy
