#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replica/replica_wire.h"
#include "proxy/routing/hedge_policy.h"
#include "proxy/routing/outlier.h"

namespace coppice::proxy {

// Names a proxy loop's connection to a voter or learner. It is reused after BackendTable::Remove.
using BackendId = std::uint32_t;

// From best to worst. A read waits for a full backend rather than go to one in worse health.
enum class Health : std::uint8_t {
  kGood,
  kFar,           // compared with the nearest backend that serves (distance.h)
  kStalled,       // it has not reported since it was ejected, or left a hedge unanswered
  kStaleVoter,    // it is not fresh, but hears of a new leader before the learners do
  kStaleLearner,  // it is not fresh
  kNotReady,      // without a quorum, all are
  kSilent,
  kAbsent,  // it is down or draining, or has not reported yet
};

// Backend is what one proxy loop knows about a voter or learner.
struct Backend {
  static constexpr Micros kFreshFor = 3 * kSecond;           // three election timeouts
  static constexpr Micros kReportLate = 250 * kMillisecond;  // in use, it reports every 100 ms
  static constexpr std::uint32_t kLoadedPercent = 60;

  BackendId id = 0;
  bool heard = false;  // it is connected, and `state` is its last report
  replica::NodeState state;
  // When bytes last arrived. On a narrow link the next report queues behind them, so the last one
  // still counts as current. The backend itself enforces each read's consistency.
  Time heard_at = 0;
  // Silence counts only from here: before, the connection was idle or this loop did not run.
  Time excused_until = 0;
  Micros round_trip = 0;  // of the network; 0 is unknown, and counts as near
  bool other_zone = false;
  std::uint32_t other_loop_busy = 100;  // the lowest utilization that its ExtraLinks reach

  // In flight from this loop, without ExtraLinks. Each includes the next.
  std::size_t requests = 0;
  std::size_t reads = 0;
  std::size_t costly = 0;

  // The Hedger maintains these.
  Time answered_at = 0;
  std::array<Time, kLatencyClasses> newest_answered{};  // when that read was sent
  Micros costly_latency = 0;                            // a moving average; 0: unknown
  Outlier outlier;
  bool stalled = false;

  // The RevisionGate maintains these.
  Revision answered_revision = 0;  // the highest in its answers to reads
  Revision missed_revision = 0;    // one that a read needed, and its answer lacked

  // BackendTable::Update derives these.
  Micros quiet_for = 0;
  Micros excused_for = 0;  // before that
  bool silent = false;     // its connection stands, but it hangs or is cut off
  bool far = false;
  Health health = Health::kAbsent;
  std::uint32_t rank = 0;  // lower is preferred; backends of one rank form a tier

  // The newest revision that it is known to have.
  Revision revision() const { return std::max(state.revision, answered_revision); }
  bool behind() const { return revision() < missed_revision; }
  bool voter() const { return state.role == NodeRole::kVoter; }
  bool leads() const { return state.leader == state.id && state.id != NodeId(); }
  bool present() const { return heard && !state.draining; }
  bool usable() const { return present() && state.ready; }
  bool takes_writes() const { return present() && (state.ready || state.slow); }
  bool serves() const { return usable() && !silent && fresh(); }
  bool heard_lately() const { return heard && excused_for + quiet_for <= kFreshFor; }
  Time quiet_since() const { return std::max(heard_at, excused_until); }
  Time active_at() const { return std::max(heard_at, answered_at); }
  bool QuietSince(Time time) const { return std::max(active_at(), excused_until) <= time; }
  bool knows_leader() const {
    return heard_lately() && state.leader != NodeId() && (fresh() || voter());
  }
  // The age of its last ReadIndex round, if it has had none since its report; -1: it never had one.
  Micros staleness() const { return state.staleness < 0 ? -1 : state.staleness + quiet_for; }
  bool fresh() const { return state.staleness >= 0 && staleness() <= kFreshFor; }

  // The measure of load is the utilization that it reports.
  // Voters keep the same reserves as in their grants.
  std::uint32_t busy_percent() const { return !voter() ? 90 : leads() ? 50 : 80; }
  bool busy() const { return state.busy >= busy_percent(); }
  std::uint32_t utilization(bool of_costly) const {
    return of_costly ? std::min(state.busy, other_loop_busy) : state.busy;
  }
  bool loaded() const { return state.busy >= kLoadedPercent; }
  std::uint32_t grant() const { return state.reads_max; }
  bool has_room() const { return reads < grant(); }
};

// BackendTable holds a proxy loop's backends in order of preference (ADR 0018): by health, role,
// zone, distance and node ID. Proxies in one place thus agree on the order without talking to each
// other. Pure. Thread: its loop's.
class BackendTable {
 public:
  static constexpr Micros kSilenceMax = kSecond;  // twice replica::kStatusInterval

  explicit BackendTable(Micros silence_max = kSilenceMax) : silence_max_(silence_max) {}

  BackendId Add();
  void Remove(BackendId id);
  void Heard(BackendId id, const replica::NodeState& state, Time at);
  void Down(BackendId id);
  // This loop has not run for `pause`, which counts as nobody's silence. Update must follow.
  void Excuse(Micros pause, Time now);
  // Derives the order. Call it as time passes, and after changing a field that it depends on.
  void Update(Time now);
  // True once after a backend was ejected or readmitted, or became far or near.
  bool TakeOrderChanged() { return std::exchange(order_changed_, false); }

  Backend& operator[](BackendId id) { return *rows_[id]; }
  const Backend& operator[](BackendId id) const { return *rows_[id]; }
  std::span<const Backend* const> order() const { return order_; }
  Time now() const { return now_; }
  // The round trip to the nearest backend that serves and is not ejected, or kNever.
  Micros nearest() const { return nearest_; }

  template <typename Predicate>
  std::optional<BackendId> First(Predicate predicate) const {
    for (const Backend* backend : order_) {
      if (std::invoke(predicate, *backend)) return backend->id;
    }
    return std::nullopt;
  }
  // Returns the first of the eligible backends that have the lowest cost.
  template <typename Cost, typename Predicate>
  std::optional<BackendId> Least(Cost cost, Predicate eligible) const {
    std::optional<BackendId> best;
    for (const Backend* backend : order_) {
      if (eligible(*backend) && (!best || cost(*backend) < cost(*rows_[*best]))) best = backend->id;
    }
    return best;
  }
  template <typename Predicate>
  std::size_t Count(Predicate predicate) const {
    return std::count_if(order_.begin(), order_.end(),
                         [&](const Backend* backend) { return std::invoke(predicate, *backend); });
  }
  std::optional<BackendId> Find(NodeId node) const;  // unless it is absent or silent
  // The usable voter that reports itself as the leader of the highest term.
  std::optional<BackendId> leader() const { return leader_; }
  bool leader_busy() const { return leader_ && rows_[*leader_]->busy(); }

 private:
  const Micros silence_max_;
  std::vector<std::unique_ptr<Backend>> rows_;  // by ID; a removed one stays, as absent
  std::vector<BackendId> free_;
  std::vector<const Backend*> order_;
  std::optional<BackendId> leader_;
  Micros nearest_ = kNever;
  Time now_ = 0;
  std::size_t ejected_ = 0;
  bool order_changed_ = false;
};

}  // namespace coppice::proxy
