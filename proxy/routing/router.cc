#include "proxy/routing/router.h"

#include <algorithm>
#include <bit>
#include <tuple>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/base/rng.h"
#include "proxy/routing/distance.h"

namespace coppice::proxy {
namespace {

using replica::NodeState;

// Reasons to choose a node later for a read, each worse than all before it together.
constexpr std::uint32_t kLacksRevision = 1;
constexpr std::uint32_t kDistanceStep = 1U << 1;
constexpr std::uint32_t kDistanceMax = 15;
constexpr std::uint32_t kOtherZone = 1U << 5;
constexpr std::uint32_t kCutOffButMaySay = 1U << 6;  // cut off, and the read does not mind
constexpr std::uint32_t kFollower = 1U << 7;
constexpr std::uint32_t kLeader = 1U << 8;
constexpr std::uint32_t kEjected = 1U << 9;
constexpr std::uint32_t kFull = 1U << 10;
constexpr std::uint32_t kFar = 1U << 11;
constexpr std::uint32_t kStalled = 1U << 12;
constexpr std::uint32_t kCutOff = 1U << 13;
constexpr std::uint32_t kNotReady = 1U << 14;
constexpr std::uint32_t kSilent = 1U << 15;
constexpr std::uint32_t kAvoided = 1U << 16;
constexpr std::uint32_t kUnusable = UINT32_MAX;

// In percent of the time. Voters keep the same reserves as in their grants.
constexpr std::uint32_t kLearnerBusy = 90;
constexpr std::uint32_t kFollowerBusy = 80;
constexpr std::uint32_t kLeaderBusy = 50;

bool SaysItLeads(const NodeState& state) {
  return state.leader == state.id && state.id != NodeId(0);
}

}  // namespace

std::uint64_t HashOfWatched(const mvcc::KeyRange& range) {
  const std::uint64_t begin = Crc32c(0, range.begin);
  return begin << 32 | Crc32c(range.unbounded ? 1 : 0, range.end);
}

Router::Router(const RouterOptions& options) : options_(options) {}

BackendId Router::Add() {
  BackendId id = 0;
  while (id < backends_.size() && backends_[id].exists) ++id;
  if (id == backends_.size()) backends_.emplace_back();
  backends_[id] = {};
  backends_[id].exists = true;
  return id;
}

void Router::Remove(BackendId id) {
  backends_[id] = {};
  Reorder();
}

void Router::Up(BackendId id) {
  backends_[id].up = true;
  backends_[id].heard = false;
}

void Router::Down(BackendId id) {
  backends_[id].up = false;
  backends_[id].heard = false;
  SetOutstanding(id, 0, 0);
  backends_[id].outlier = {};
  Reorder();
}

void Router::Heard(BackendId id, const NodeState& state, Time now) {
  Backend& backend = backends_[id];
  COPPICE_DCHECK(backend.exists);
  backend.heard = true;
  backend.stalled = false;
  backend.state = state;
  backend.heard_at = now;
  backend.costly_latency -= backend.costly_latency / 64;  // so that a slow node is tried again
  Reorder();
}

void Router::Received(BackendId id, Time at) {
  backends_[id].heard_at = std::max(backends_[id].heard_at, at);
}

void Router::Reached(NodeId node, Revision revision, Time now) {
  for (Backend& backend : backends_) {
    if (!backend.heard || backend.state.id != node) continue;
    backend.state.revision = std::max(backend.state.revision, revision);
    backend.heard_at = now;
  }
}

void Router::GoingAway(BackendId id) {
  backends_[id].state.draining = true;
  Reorder();
}

void Router::BeginTurn(Time now) {
  now_ = now;
  turns_choice_.reset();
}

void Router::Reorder() {
  turns_choice_.reset();
  far_marked_ = false;
}

void Router::SetRoundTrip(BackendId id, Micros round_trip) {
  const auto doublings = std::bit_width(static_cast<std::uint64_t>(round_trip / kMillisecond));
  backends_[id].distance = std::min(static_cast<std::uint32_t>(doublings), kDistanceMax);
  backends_[id].round_trip = round_trip;
  Reorder();
}

Micros Router::Nearest() const {
  Micros nearest = kNever;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (Serves(id) && !Ejected(id)) nearest = std::min(nearest, backends_[id].round_trip);
  }
  return nearest;
}

void Router::MarkFar() {
  if (std::exchange(far_marked_, true)) return;
  const Micros limit = NearLimit(Nearest());
  any_far_ = false;
  for (Backend& backend : backends_) {
    const bool far = backend.up && backend.round_trip > limit;
    if (std::exchange(backend.far, far) != far) order_changed_ = true;
    any_far_ = any_far_ || far;
  }
}

bool Router::TakeOrderChanged() {
  MarkFar();
  return std::exchange(order_changed_, false);
}

bool Router::LostRace(BackendId id, ReadMode mode, Time now) {
  Backend& backend = backends_[id];
  if (!backend.heard || !backend.outlier.LostRace(now, mode)) return false;
  backend.stalled = true;
  order_changed_ = true;
  Reorder();
  return true;
}

std::vector<Router::Probe> Router::TakeProbes(Time now) {
  std::vector<Probe> probes;
  for (Backend& backend : backends_) {
    if (!Talks(backend) || Silent(backend) || !backend.outlier.TakeProbe(now)) continue;
    probes.push_back({backend.state.id, backend.outlier.probe_mode(), backend.round_trip});
  }
  return probes;
}

bool Router::Probed(BackendId id, bool timely, Time now) {
  if (!backends_[id].outlier.Probed(now, timely, crowding_.Active(now))) return false;
  order_changed_ = true;
  Reorder();
  return true;
}

void Router::SetOutstanding(BackendId id, std::size_t requests, std::size_t reads,
                            std::size_t costly) {
  backends_[id].requests = requests;
  backends_[id].reads = reads;
  backends_[id].costly = costly;
}

std::uint32_t Router::ReadsMax(const Backend& backend) const {
  return backend.state.reads_max == 0 ? options_.reads_max : backend.state.reads_max;
}

bool Router::HasRoom(BackendId id) const {
  return backends_[id].reads < ReadsMax(backends_[id]);
}

bool Router::Saturated(BackendId id) const {
  const Backend& backend = backends_[id];
  return backend.state.overloaded || 2 * backend.reads >= ReadsMax(backend);
}

bool Router::Busy(BackendId id) const {
  const NodeState& state = backends_[id].state;
  if (state.role == NodeRole::kLearner) return state.busy >= kLearnerBusy;
  return state.busy >= (SaysItLeads(state) ? kLeaderBusy : kFollowerBusy);
}

bool Router::Silent(const Backend& backend) const {
  return now_ - backend.heard_at > options_.silence_max;
}

Micros Router::Believed(const Backend& backend) const {
  if (backend.state.staleness < 0) return -1;
  return backend.state.staleness + std::max<Micros>(now_ - backend.heard_at, 0);
}

bool Router::CutOff(const Backend& backend) const {
  const Micros staleness = Believed(backend);
  return staleness < 0 || staleness > options_.cut_off_after;
}

bool Router::Fresher(const Backend& backend, BackendId than) const {
  const Micros staleness = Believed(backend);
  if (staleness < 0 || Silent(backend)) return false;
  if (!Usable(than) && !CutOff(backend)) return true;
  const Micros theirs = Believed(backends_[than]);
  return theirs < 0 || staleness + options_.fresher_by < theirs;
}

bool Router::Talks(const Backend& backend) {
  return backend.up && backend.heard && !backend.state.draining;
}

bool Router::Usable(BackendId id) const {
  return Talks(backends_[id]) && backends_[id].state.ready;
}

// Ready means fresh: what may be as stale as this one is needs no more than its state.
bool Router::MayServe(BackendId id, const Want& want) const {
  const Backend& backend = backends_[id];
  if (!Talks(backend) || (want.fresher_than && !Fresher(backend, *want.fresher_than))) return false;
  if (backend.state.revision < want.own_revision) return false;
  if (backend.state.ready) return true;
  const Micros staleness = Believed(backend);
  if (backend.state.revision < want.min_revision) return false;
  if (staleness < 0) {
    return backend.state.has_state && (want.watch || want.mode == ReadMode::kSerializable);
  }
  if (want.watch) return !want.fresher_than;
  return want.mode != ReadMode::kLinearizable &&
         (want.max_staleness < 0 || staleness <= want.max_staleness);
}

bool Router::Silent(BackendId id) const {
  return backends_[id].up && backends_[id].heard && Silent(backends_[id]);
}

// A node that only forwards may hear of the new term late, and then passes its writes on.
bool Router::LeftBehind(BackendId id) const {
  const Backend& backend = backends_[id];
  const std::optional<BackendId> leader = Leader();
  if (!leader || !backend.heard || backend.state.term >= backends_[*leader].state.term)
    return false;
  if (!SaysItLeads(backend.state)) return Silent(backend);
  return now_ - backend.heard_at >= options_.deposed_silence_max;
}

bool Router::SpokeLately(BackendId id) const {
  const Backend& backend = backends_[id];
  return backend.up && backend.heard && now_ - backend.heard_at <= options_.cut_off_after;
}

bool Router::Fresh(BackendId id) const {
  return !CutOff(backends_[id]);
}

Micros Router::BelievedStaleness(BackendId id) const {
  return Believed(backends_[id]);
}

const NodeState* Router::StateOf(BackendId id) const {
  return backends_[id].heard ? &backends_[id].state : nullptr;
}

std::size_t Router::usable() const {
  std::size_t count = 0;
  for (BackendId id = 0; id < backends_.size(); ++id) count += Usable(id) ? 1 : 0;
  return count;
}

bool Router::KnowsLeader(BackendId id) const {
  const NodeState& state = backends_[id].state;
  if (!SpokeLately(id) || state.leader == NodeId()) return false;
  return Fresh(id) || state.role == NodeRole::kVoter;
}

bool Router::AnyMakesProgress() const {
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (KnowsLeader(id) && backends_[id].state.ready) return true;
  }
  return false;
}

bool Router::AnySpokeLately() const {
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (SpokeLately(id)) return true;
  }
  return false;
}

bool Router::AnyReady() const {
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (Usable(id) && SpokeLately(id)) return true;
  }
  return false;
}

bool Router::AnyServesSerializable() const {
  Want want;
  want.mode = ReadMode::kSerializable;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (MayServe(id, want)) return true;
  }
  return false;
}

std::optional<BackendId> Router::Choose(const Want& want, std::optional<BackendId> avoid) {
  if (want.node != NodeId()) return Find(want.node);
  if (want.leader) return ChooseForLeader(avoid);
  if (want.backup) return ChooseForBackup(avoid);
  if (want.costly) return ChooseForCostly(want, avoid);
  if (want.watch || avoid) return ChooseForRead(want, avoid);
  if (!turns_choice_ || !HasRoom(*turns_choice_)) turns_choice_ = ChooseForRead({}, {});
  return turns_choice_ && Suits(*turns_choice_, want) ? turns_choice_ : ChooseForRead(want, {});
}

// Whether the choice for a plain linearizable read is the choice for this read, too.
bool Router::Suits(BackendId id, const Want& want) const {
  const NodeState& state = backends_[id].state;
  if (state.revision < want.min_revision) return false;
  return want.mode == ReadMode::kLinearizable || state.role == NodeRole::kLearner;
}

std::uint32_t Router::RankForRead(BackendId id, const Want& want) const {
  const Backend& backend = backends_[id];
  std::uint32_t rank = backend.distance * kDistanceStep;
  if (backend.state.role == NodeRole::kVoter) {
    rank |= SaysItLeads(backend.state) ? kLeader : kFollower;
    if (want.watch && CutOff(backend)) rank |= kCutOff;
  } else if (CutOff(backend)) {
    rank |= want.mode == ReadMode::kSerializable ? kCutOffButMaySay : kCutOff;
  }
  if (backend.state.revision < want.min_revision) rank |= kLacksRevision;
  if (want.watch ? backend.state.overloaded : !HasRoom(id)) rank |= kFull;
  if (backend.other_zone) rank |= kOtherZone;
  if (backend.outlier.ejected()) rank |= kEjected;
  if (backend.far) rank |= kFar;
  if (backend.stalled) rank |= kStalled;
  if (!backend.state.ready) rank |= kNotReady;
  if (Silent(backend)) rank |= kSilent;
  return rank;
}

// Of two with the same rank.
bool Router::Before(const Backend& a, const Backend& b, const Want& want) {
  if (!want.watch) return a.state.id < b.state.id;
  return Mix64(*want.watch ^ a.state.id.value()) > Mix64(*want.watch ^ b.state.id.value());
}

// Counts `watch_place` nodes along the range's hash order. Full nodes are counted too, and then
// skipped, so that their load moves no watch between the others.
BackendId Router::PlaceWatch(const Want& want, std::optional<BackendId> avoid,
                             BackendId best) const {
  const std::uint32_t rank = RankForRead(best, want);
  std::vector<BackendId> order;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (MayServe(id, want) && (RankForRead(id, want) | kFull) == (rank | kFull))
      order.push_back(id);
  }
  std::sort(order.begin(), order.end(),
            [&](BackendId a, BackendId b) { return Before(backends_[a], backends_[b], want); });
  for (std::size_t i = 0; i < order.size(); ++i) {
    const BackendId id = order[(want.watch_place + i) % order.size()];
    if (avoid != id && RankForRead(id, want) == rank) return id;
  }
  return best;
}

std::optional<BackendId> Router::ChooseForRead(const Want& want, std::optional<BackendId> avoid) {
  struct Candidate {
    BackendId id = 0;
    std::uint32_t rank = kUnusable;
  };
  MarkFar();
  Candidate best;
  Candidate first;  // if all had room
  const auto take = [&](Candidate candidate, Candidate& place) {
    if (candidate.rank > place.rank) return;
    const bool equal = candidate.rank == place.rank;
    if (equal && !Before(backends_[candidate.id], backends_[place.id], want)) return;
    place = candidate;
  };
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (!MayServe(id, want)) continue;
    const std::uint32_t rank = RankForRead(id, want) | (avoid == id ? kAvoided : 0);
    take({id, rank}, best);
    take({id, rank & ~kFull}, first);
  }
  if (best.rank == kUnusable) return std::nullopt;
  if (want.watch) return PlaceWatch(want, avoid, best.id);
  const bool spills = best.id != first.id;
  if (spills) ++spilled_;
  if (!HasRoom(first.id)) NoteCrowding();
  if ((best.rank & kFull) == 0 && std::exchange(spilling_, spills) && !spills) ++came_back_;
  const bool past_learners = backends_[best.id].state.role == NodeRole::kVoter &&
                             backends_[first.id].state.role == NodeRole::kLearner;
  lacks_room_ = lacks_room_ || past_learners || (best.rank & kFull) != 0;
  return best.id;
}

void Router::NoteCrowding() {
  int full = 0;
  int ejected = 0;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    full += HasRoom(id) ? 0 : 1;
    ejected += HasRoom(id) && Ejected(id) ? 1 : 0;
  }
  crowding_.Observe(now_, full, ejected);
}

std::optional<BackendId> Router::ChooseForCostly(const Want& want, std::optional<BackendId> avoid) {
  MarkFar();
  candidates_.clear();
  overflowed_ = false;
  std::uint32_t first_rank = kUnusable;  // if all had room
  bool spare_learner = false;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (avoid == id || !MayServe(id, want)) continue;
    const Backend& backend = backends_[id];
    const std::uint32_t rank = RankForRead(id, want);
    first_rank = std::min(first_rank, rank & ~kFull);
    if (rank >= kFull) continue;
    const bool voter = backend.state.role == NodeRole::kVoter;
    candidates_.push_back({id, rank, voter, Busy(id), backend.costly, backend.costly_latency});
    spare_learner = spare_learner || (rank < kFollower && !Busy(id));
  }
  if (candidates_.empty()) return ChooseForRead(want, avoid);
  // An ejected learner relieves busy ones before voters do. Under that load it passes no probes.
  for (SpreadCandidate& each : candidates_) {
    if (!each.voter && first_rank < kFollower) each.rank = std::min(each.rank, kFollower - 1);
  }
  draw_ = Mix64(draw_ + static_cast<std::uint64_t>(now_));
  const SpreadCandidate& chosen = Spread(candidates_, draw_);
  if (chosen.rank != first_rank) ++spilled_;
  overflowed_ = chosen.busy && !spare_learner;
  lacks_room_ = lacks_room_ || overflowed_ || (chosen.voter && first_rank < kFollower);
  return chosen.id;
}

// The first in order of the eligible nodes that are ready, fresh and reporting.
template <typename Filter>
std::optional<BackendId> Router::ChooseHealthy(const Want& want, const Filter& eligible) const {
  std::optional<BackendId> best;
  std::uint32_t best_rank = kStalled;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (!MayServe(id, want) || !eligible(id)) continue;
    const std::uint32_t rank = RankForRead(id, want);
    const bool tie = best && rank == best_rank && Before(backends_[id], backends_[*best], want);
    if (rank >= best_rank && !tie) continue;
    best = id;
    best_rank = rank;
  }
  return best;
}

// A linearizable read there takes two round trips if the leader is near the proxy.
std::optional<BackendId> Router::ChooseFar(const Want& want, Micros waited) const {
  if (!any_far_) return std::nullopt;
  return ChooseHealthy(want, [&](BackendId id) {
    return backends_[id].far && HasRoom(id) && waited >= 2 * backends_[id].round_trip;
  });
}

std::optional<BackendId> Router::ChooseHeardSince(const Want& want, Time since) const {
  std::optional<BackendId> best;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (!MayServe(id, want) || !HeardSince(id, since) || Silent(id) || backends_[id].stalled)
      continue;
    if (!best || RankForRead(id, want) < RankForRead(*best, want)) best = id;
  }
  return best;
}

std::optional<BackendId> Router::ChooseForHedge(const Want& want, BackendId first) const {
  return ChooseHealthy(want, [first](BackendId id) { return id != first; });
}

std::optional<BackendId> Router::ChooseForBackup(std::optional<BackendId> avoid) {
  const std::optional<BackendId> reader = ChooseForRead({}, avoid);
  if (reader && Fresh(*reader) && !Silent(*reader)) return reader;
  const auto merit = [&](BackendId id) {
    return std::tuple(avoid != id, !Silent(id), backends_[id].state.applied.value());
  };
  std::optional<BackendId> best;
  for (BackendId id = 0; id < backends_.size(); ++id) {
    if (!Talks(backends_[id]) || backends_[id].state.applied == Index(0)) continue;
    if (!best || merit(id) > merit(*best)) best = id;
  }
  return best;
}

std::optional<BackendId> Router::Find(NodeId node) const {
  for (BackendId id = 0; id < backends_.size(); ++id) {
    const Backend& backend = backends_[id];
    if (Talks(backend) && backend.state.id == node && !Silent(backend)) return id;
  }
  return std::nullopt;
}

std::optional<BackendId> Router::Leader() const {
  std::optional<BackendId> found;
  for (std::uint32_t id = 0; id < backends_.size(); ++id) {
    const NodeState& state = backends_[id].state;
    if (!Usable(id) || state.role != NodeRole::kVoter) continue;
    if (!SaysItLeads(state)) continue;
    if (!found || state.term > backends_[*found].state.term) found = id;
  }
  return found;
}

std::optional<BackendId> Router::ChooseForLeader(std::optional<BackendId> avoid) const {
  const std::optional<BackendId> leader = Leader();
  if (leader && leader != avoid && !Silent(backends_[*leader])) return leader;
  std::optional<BackendId> found;
  std::uint32_t found_rank = kUnusable;
  for (std::uint32_t id = 0; id < backends_.size(); ++id) {
    const Backend& backend = backends_[id];
    // A leader whose log is stalled is not ready, but still renews leases.
    const bool renews = Talks(backend) && SaysItLeads(backend.state) && Fresh(id);
    const bool relays = Talks(backend) && backend.state.attached && !Silent(backend);
    if (!(Usable(id) || renews || relays) || backend.state.leader == NodeId(0)) continue;
    std::uint32_t rank = backend.state.role == NodeRole::kVoter ? 0 : 1;
    if (Silent(backend)) rank += 2;
    if (avoid == id) rank += 4;
    if (!Usable(id)) rank += SaysItLeads(backend.state) ? 8 : 9;
    if (rank > found_rank) continue;
    if (rank == found_rank && backend.requests >= backends_[*found].requests) continue;
    found = id;
    found_rank = rank;
  }
  return found;
}

}  // namespace coppice::proxy
