#include "common/replica/tail/tail_sink.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr Micros kSearchTime = 3 * kSecond;  // after which no further node is asked
constexpr Micros kEntriesTimeout = 2 * kSecond;
constexpr int kFailuresPerVoterTurn = 3;
constexpr Micros kDetourMax = 20 * kMillisecond;  // by which a handshake may take longer

}  // namespace

TailSink::TailSink(const TailSinkConfig& config, Rng rng)
    : config_(config), rng_(rng), cluster_id_(config.cluster_id), path_{{config.self}, false} {}

void TailSink::Step(Time now, const Input& input, Output& out) {
  std::visit([&](const auto& in) { On(now, in, out); }, input);
  Act(now, out);
}

// --- What connections report.

void TailSink::On(Time /*now*/, const Timer& /*in*/, Output& /*out*/) {}

void TailSink::On(Time now, const Candidates& in, Output& out) {
  peers_.Replace(in.list, config_.self, current_.address);
  const Peer* upstream = peers_.Find(current_.address);
  const bool stays = in.zone.overflow && upstream != nullptr && upstream->IsConfiguredRelay();
  zone_.SetPlan(now, stays ? ZonePlan{.younger = in.zone.younger} : in.zone);
  if (probe_.id != 0 && peers_.Find(probe_.address) == nullptr) DropProbe(now, false, out);
}

void TailSink::On(Time now, const ConnectionUp& in, Output& /*out*/) {
  if (in.link != probe_.id || in.link == 0) return;
  probe_.handshake = now - std::exchange(probe_.since, now);
}

void TailSink::On(Time now, const ConnectionLost& in, Output& out) {
  if (in.link == 0) return;
  if (in.link == probe_.id) DropProbe(now, true, out);
  if (in.link == current_.id) Leave(now, "the connection was lost", true, out);
}

void TailSink::On(Time now, const State& in, Output& out) {
  if (in.link == 0) return;
  if (in.link == probe_.id) {
    OnProbeState(now, in.message, out);
  } else if (in.link == current_.id) {
    OnCurrentState(now, in.message, out);
  }
}

// Empty, or why a node with this state cannot be our upstream.
std::string TailSink::Objection(const TailState& state) const {
  if (cluster_id_ != 0 && state.cluster_id != cluster_id_) {
    return fmt::format("it belongs to cluster {:x}, we to {:x}", state.cluster_id, cluster_id_);
  }
  if (foreign_leader_ == std::pair(state.leader_id, state.term)) return "it has another history";
  if (state.path.empty()) return "it names no path to a voter";
  if (std::find(state.path.begin(), state.path.end(), config_.self) != state.path.end()) {
    return "its own path leads through this node";
  }
  if (state.path.size() > kRelayDepthMax) return "its relay chain is too deep";
  return {};
}

void TailSink::OnProbeState(Time now, const TailState& state, Output& out) {
  if (Peer* peer = peers_.Find(probe_.address)) {
    peer->leader = state.leader;
    peer->unrooted = !state.rooted;
    peer->candidate.voter = state.rooted && state.path.size() == 1;
    if (!state.path.empty()) peer->candidate.id = state.path.front();
  }
  if (const std::string objection = Objection(state); !objection.empty()) {
    if (probe_.purpose == Purpose::kReplace) {
      out.notes.push_back(fmt::format("upstream {} refused: {}", probe_.address, objection));
    }
    return DropProbe(now, true, out);
  }
  const bool supplies = Recovering() && state.commit > std::max(last_index_, current_.backlog);
  if (!supplies && (!state.rooted || !Wanted(now, state))) return DropProbe(now, false, out);
  Adopt(now, state, out);
}

// Whether the probed node, which has reported this state, is to become the upstream.
bool TailSink::Wanted(Time now, const TailState& state) const {
  if (current_.id == 0) return !search_until_ || state.commit > last_index_;
  if (probe_.purpose == Purpose::kReturn) return MayReturn();
  if (state.round_age < 0) return false;
  const Micros newer_by = now - state.round_age - patience_.round_sent_at();
  const Micros old = UpstreamPatience::kOldHeartbeats * config_.heartbeat;
  if (probe_.purpose == Purpose::kReplace) {
    // A switch restarts the rounds in flight, which is costly if they are slow there too.
    return now >= StuckAt() && newer_by > 2 * std::max<Micros>(state.round_age - old, 0);
  }
  const NodeId id = state.path.front();
  if (newer_by <= -old) return false;
  const bool relieves_leader = upstream_id() == leader_ && state.path.size() == 1;
  const bool far =
      zone_.overflow() && !relieves_leader && probe_.handshake > current_.handshake + kDetourMax;
  if (!far && zone_.Tier(id, state.leader ? id : NodeId()) < zone_.Tier(upstream_id(), leader_))
    return true;
  return RelayAt() != kNever && std::any_of(peers_.begin(), peers_.end(), [&](const Peer& peer) {
           return peer.candidate.address == probe_.address && peer.IsConfiguredRelay();
         });
}

void TailSink::OnCurrentState(Time now, const TailState& state, Output& out) {
  if (const std::string objection = Objection(state); !objection.empty()) {
    return Leave(now, objection, true, out);
  }
  if (Peer* peer = peers_.Find(current_.address)) peer->leader = state.leader;
  patience_.GotHeartbeat(now);
  leader_ = state.leader_id;
  current_.term = state.term;
  leader_term_ = std::max(leader_term_, state.term);
  NoteCommit(state.commit);
  Path path{{config_.self}, state.rooted};
  path.nodes.insert(path.nodes.end(), state.path.begin(), state.path.end());
  SetPath(std::move(path), out);
}

void TailSink::Adopt(Time now, const TailState& state, Output& out) {
  if (current_.id != 0) {
    out.notes.push_back(fmt::format("upstream {} left for {}", current_.address, probe_.address));
    out.disconnect.push_back(current_.id);
    patience_.Replaced(now, probe_.purpose == Purpose::kReplace);
    if (probe_.purpose == Purpose::kReplace) {
      zone_.Failed(now, upstream_id(), now - current_.since);
    }
  }
  if (cluster_id_ == 0) cluster_id_ = state.cluster_id;
  current_ = std::exchange(probe_, {});
  current_.since = now;
  failed_probes_ = 0;
  current_.entries_due = now + kEntriesTimeout;
  patience_.Subscribed(now);
  current_.backlog = state.commit;
  const NodeId id = state.path.front();
  const bool preferred = (!zone_.overflow() || current_.purpose == Purpose::kMove) &&
                         zone_.Tier(id, state.leader ? id : NodeId()) != ZonePreference::kNone;
  if (current_.address == home_ || preferred) home_.clear();
  const Peer* peer = peers_.Find(current_.address);
  relay_return_.Subscribed(now, peer != nullptr && peer->candidate.configured);
  TailSubscribe message;
  message.cluster_id = cluster_id_;
  message.node = config_.self;
  message.index = last_index_;
  message.term = last_term_;
  message.credit = buffer_.Subscribe();
  message.insist = (peer != nullptr && peer->sent_away) || (preferred && state.leader);
  out.subscribe.push_back({current_.id, message});
  out.upstream = current_.id;
  OnCurrentState(now, state, out);
}

// --- The log.

void TailSink::On(Time now, const Entries& in, Output& out) {
  if (in.link == 0 || in.link != current_.id) return;
  std::string error;
  for (const EntryPtr& entry : in.message.entries) {
    if (!TakeEntry(entry, error, out)) return Leave(now, error, true, out);
  }
  if (last_index_ < current_.backlog) patience_.GotBacklog(now);
  NoteCommit(in.message.commit);
  GrantCredit(out);
}

void TailSink::On(Time now, const Receiving& in, Output& /*out*/) {
  if (in.link == 0 || in.link != current_.id) return;
  patience_.GotPartialFrame(now);
  current_.entries_due = now + kEntriesTimeout;
}

bool TailSink::TakeEntry(const EntryPtr& entry, std::string& error, Output& out) {
  const std::size_t bytes = entry->record().size();
  if (entry->index() <= last_index_) {
    buffer_.Skipped(bytes);
    return true;
  }
  if (entry->index() != last_index_ + 1 || entry->term() < last_term_) {
    error =
        fmt::format("entry {} of term {} cannot follow entry {} of term {}", entry->index().value(),
                    entry->term().value(), last_index_.value(), last_term_.value());
    return false;
  }
  search_until_.reset();
  last_index_ = entry->index();
  last_term_ = entry->term();
  NoteCommit(last_index_);
  buffer_.Received(last_index_, bytes);
  out.apply.push_back(entry);
  return true;
}

void TailSink::On(Time /*now*/, const Applied& in, Output& out) {
  buffer_.Applied(in.index);
  GrantCredit(out);
}

void TailSink::GrantCredit(Output& out) {
  if (current_.id == 0) return;
  if (const std::uint32_t credit = buffer_.TakeCredit())
    out.credit.push_back({current_.id, credit});
}

void TailSink::On(Time now, const Behind& in, Output& out) {
  if (in.link == 0 || in.link != current_.id) return;
  Peer* peer = peers_.Find(current_.address);
  const bool from_voter = path_.nodes.size() == 2 && path_.rooted;
  const std::string relay = current_.address;
  const NodeId peer_id = upstream_id();
  const bool again = Recovering() && peer != nullptr && peer->first_index > last_index_ + 1;
  if (peer != nullptr) peer->first_index = in.message.first_index;
  peers_.LearnVoters(in.message.voters);
  Leave(now, "it no longer has the entries that this node needs", false, out);
  const bool others = std::any_of(peers_.begin(), peers_.end(), [&](const Peer& p) {
    return p.candidate.address != relay && Rank(now, p) < 50;
  });
  if (search_until_) return;
  if (!others || again || (from_voter && last_index_ == Index())) return WantSnapshot(now, out);
  if (!from_voter || (home_.empty() && peer_id != leader_)) home_ = relay;
  if (!from_voter) return;
  search_until_ = now + kSearchTime;
  for (Peer& each : peers_) each.asked = each.candidate.address == relay;
  if (probe_.id != 0) DropProbe(now, false, out);
}

// Back-offs do not apply, so that a search among healthy nodes takes only round trips.
void TailSink::Search(Time now, Output& out) {
  if (now >= current_.entries_due) Leave(now, "it sends no entries", true, out);
  if (current_.id != 0 || probe_.id != 0) return;
  const auto order = [&](const Peer& peer) {
    return std::pair(peer.backoff.count(), Rank(now, peer));
  };
  Peer* next = nullptr;
  for (Peer& peer : peers_) {
    if (peer.asked || peer.first_index > last_index_ + 1) continue;
    if (!peer.candidate.voter && !peer.candidate.configured) continue;
    if (next == nullptr || order(peer) < order(*next)) next = &peer;
  }
  if (next == nullptr || now >= *search_until_) return WantSnapshot(now, out);
  next->asked = true;
  StartProbe(now, *next, Purpose::kReplace, out);
}

void TailSink::WantSnapshot(Time now, Output& out) {
  wants_snapshot_ = out.need_snapshot = true;
  search_until_.reset();
  if (const Peer* home = peers_.Find(home_); home != nullptr && home->candidate.voter) home_ = {};
  if (probe_.id != 0) DropProbe(now, false, out);  // a new upstream would prevent the snapshot
}

void TailSink::On(Time now, const Refused& in, Output& out) {
  if (in.link == 0 || in.link != current_.id) return;
  Peer* peer = peers_.Find(current_.address);
  switch (in.message.reason) {
    case TailRefusal::kMismatch:
      // No state may take this one's place under its readers, who would miss what it has before.
      out.other_history = path_.nodes.size() == 2 && path_.rooted;
      return Leave(now, "it has another history", true, out);
    case TailRefusal::kOtherCluster:
      return Leave(now, "it belongs to another cluster", true, out);
    case TailRefusal::kLoop:
      return Leave(now, "its own path leads through this node", true, out);
    case TailRefusal::kTooDeep:
      return Leave(now, "its relay chain is too deep", true, out);
    case TailRefusal::kUseFollower:
      break;
  }
  if (peer != nullptr) peer->asked = peer->sent_away;  // a search returns to it, and insists
  if (peer != nullptr) peer->leader = peer->sent_away = true;
  peers_.LearnVoters(in.message.instead);
  Leave(now, "it leads, and followers are alive", false, out);
}

void TailSink::On(Time now, const Diverged& /*in*/, Output& out) {
  if (current_.id == 0) return;
  if (leader_ != NodeId()) foreign_leader_.emplace(leader_, current_.term);
  out.other_history = true;
  Leave(now, "it has another history", true, out);
}

void TailSink::On(Time now, const RoundCompleted& in, Output& /*out*/) {
  patience_.RoundCompleted(now, in.sent_at);
  relay_return_.Served(now - current_.since);
  if (Peer* peer = peers_.Find(current_.address)) peer->backoff.Reset();
}

void TailSink::On(Time /*now*/, const SnapshotInstalled& in, Output& /*out*/) {
  for (Peer& peer : peers_) {
    if (wants_snapshot_ && peer.backoff.count() == 0) peer.not_before = 0;
  }
  wants_snapshot_ = false;
  search_until_.reset();
  last_index_ = in.index;
  last_term_ = in.term;
  commit_ = std::max(commit_, in.index);
  if (in.cluster_id != 0) cluster_id_ = in.cluster_id;
  buffer_.Clear();
}

void TailSink::NoteCommit(Index commit) {
  commit_ = std::max(commit_, commit);
}

// --- The choice of an upstream.

void TailSink::Act(Time now, Output& out) {
  ExpireProbe(now, out);
  if (search_until_) return Search(now, out);
  if (wants_snapshot_ || probe_.id != 0 || now < probe_pause_until_) return;
  if (current_.id != 0 && MayReturn()) {
    Peer* home = peers_.Find(home_);
    if (home->not_before <= now) return StartProbe(now, *home, Purpose::kReturn, out);
  }
  if (current_.id != 0 && now < StuckAt()) return StartMove(now, out);
  Peer* peer = TakeVoterTurn(now);
  if (peer == nullptr) peer = Pick(now);
  if (peer != nullptr) {
    StartProbe(now, *peer, Purpose::kReplace, out);
  } else if (current_.id != 0) {
    probe_pause_until_ = now + config_.heartbeat;
  }
}

void TailSink::StartMove(Time now, Output& out) {
  if (now < MoveAt()) return;
  Peer* peer = Pick(now);
  if (peer != nullptr && Rank(now, *peer) < 0 &&
      zone_.Tier(peer->candidate.id, leader_) < zone_.Tier(upstream_id(), leader_)) {
    return StartProbe(now, *peer, Purpose::kMove, out);
  }
  if (now >= RelayAt()) {
    relay_return_.Attempted(now);
    if (Peer* relay = peers_.PickRelay(current_.address))
      return StartProbe(now, *relay, Purpose::kMove, out);
  }
  probe_pause_until_ = now + config_.heartbeat;  // it is in its back-off, or has said Behind
}

void TailSink::ExpireProbe(Time now, Output& out) {
  if (probe_.id == 0) return;
  if (now >= probe_.since + config_.connect_timeout) return DropProbe(now, true, out);
  // A move to a node that hangs must not delay the replacement of the upstream.
  const bool needs_upstream = current_.id == 0 || now >= StuckAt();
  if (probe_.purpose == Purpose::kMove && needs_upstream) DropProbe(now, false, out);
}

void TailSink::StartProbe(Time now, Peer& peer, Purpose purpose, Output& out) {
  probe_ = {++last_link_, peer.candidate.address, now, purpose};
  out.connect.push_back({probe_.id, probe_.address});
}

void TailSink::DropProbe(Time now, bool failed, Output& out) {
  out.disconnect.push_back(probe_.id);
  if (Peer* peer = peers_.Find(probe_.address)) {
    zone_.Rejected(now, peer->candidate.id, failed);
    peer->not_before = now + (failed ? peer->backoff.Next(rng_) : config_.heartbeat);
  }
  if (current_.id != 0) probe_pause_until_ = now + config_.heartbeat;
  const bool stale = now >= patience_.round_sent_at() + kSearchTime;
  if ((failed || stale) && probe_.purpose == Purpose::kReplace) ++failed_probes_;
  probe_ = {};
}

void TailSink::Leave(Time now, const std::string& why, bool failed, Output& out) {
  out.notes.push_back(fmt::format("upstream {} left: {}", current_.address, why));
  out.disconnect.push_back(current_.id);
  out.upstream = 0;
  if (failed) zone_.Failed(now, upstream_id(), now - current_.since);
  if (Peer* peer = peers_.Find(current_.address)) {
    peer->not_before = now + (failed ? peer->backoff.Next(rng_) : peer->backoff.After(0));
  }
  if (patience_.has_served()) {  // what relays said before this upstream is out of date
    for (Peer& peer : peers_) peer.unrooted = false;
  }
  current_ = {};
  probe_pause_until_ = now;
  SetPath({{config_.self}, false}, out);
}

void TailSink::SetPath(Path path, Output& out) {
  if (path == path_) return;
  path_ = std::move(path);
  out.path = path_;
}

// Lower is better. What said Behind is of no use until the gap is filled; a relay without a voter
// above it comes after the leader, or two of them, asked in turn, would keep us from it for ever.
// The tiers of the zone plan are below 0.
int TailSink::Rank(Time now, const Peer& peer) const {
  if (peer.first_index > last_index_ + 1) return 50;
  const int tier = zone_.TierAt(now, peer.candidate.id, leader_);
  if (tier != ZonePreference::kNone &&
      (!zone_.overflow() || (current_.id != 0 && now < StuckAt()))) {
    return tier - ZonePreference::kNone;
  }
  if (peer.unrooted) return 45;
  if (peer.leader) return 40;
  if (peer.candidate.configured) return 0;
  if (zone_.IsYounger(peer.candidate.id)) return 42;  // following it would stop it following us
  return peer.candidate.voter ? 10 : 20;
}

// A node that is of no use may always be due, and outrank the leader. So after a few failures, the
// voter that has waited longest goes first.
TailSink::Peer* TailSink::TakeVoterTurn(Time now) {
  if (failed_probes_ < kFailuresPerVoterTurn) return nullptr;
  Peer* next = nullptr;
  for (Peer& peer : peers_) {
    if (!peer.candidate.voter || peer.candidate.address == current_.address) continue;
    if (peer.not_before <= (next == nullptr ? now : next->not_before - 1)) next = &peer;
  }
  if (next != nullptr) failed_probes_ = 0;
  return next;
}

TailSink::Peer* TailSink::Pick(Time now) {
  Peer* best = nullptr;
  std::uint64_t equals = 0;
  for (Peer& peer : peers_) {
    if (peer.not_before > now || peer.candidate.address == current_.address) continue;
    int difference = best == nullptr ? -1 : Rank(now, peer) - Rank(now, *best);
    if (Recovering() && best != nullptr && peer.not_before != best->not_before) {
      difference = peer.not_before < best->not_before ? -1 : 1;
    }
    if (difference > 0) continue;
    equals = difference < 0 ? 1 : equals + 1;
    if (rng_.Below(equals) == 0) best = &peer;
  }
  return best;
}

// The gap that the relay could not fill is filled when we have all that is committed.
bool TailSink::MayReturn() const {
  if (home_.empty() || home_ == current_.address || last_index_ < commit_) return false;
  return std::any_of(peers_.begin(), peers_.end(),
                     [&](const Peer& peer) { return peer.candidate.address == home_; });
}

Time TailSink::StuckAt() const {
  return current_.id == 0 ? kNever : patience_.StuckAt();
}

// While the sink catches up, its registry is out of date and a relay may lack the entries it needs.
Time TailSink::MoveAt() const {
  if (last_index_ < commit_ || !patience_.has_served()) return kNever;
  return std::min(zone_.BetterAt(upstream_id(), leader_), RelayAt());
}

Time TailSink::RelayAt() const {
  const auto relay = [](const Peer& peer) { return peer.IsConfiguredRelay(); };
  const bool wanted =
      relay_return_.due() != kNever &&
      (zone_.overflow() || zone_.Tier(upstream_id(), leader_) == ZonePreference::kNone) &&
      std::any_of(peers_.begin(), peers_.end(), relay);
  return wanted ? relay_return_.due() : kNever;
}

Time TailSink::NextTry() const {
  if (wants_snapshot_) return kNever;
  if (search_until_) return current_.entries_due;
  Time due = kNever;
  if (current_.id == 0) {
    for (const Peer& peer : peers_) due = std::min(due, peer.not_before);
  } else {
    due = std::min(StuckAt(), MoveAt());
    for (const Peer& peer : peers_) {
      if (MayReturn() && peer.candidate.address == home_) due = std::min(due, peer.not_before);
    }
  }
  return due == kNever ? kNever : std::max(due, probe_pause_until_);
}

Time TailSink::NextDeadline() const {
  if (probe_.id == 0) return NextTry();
  const Time timeout = probe_.since + config_.connect_timeout;
  return probe_.purpose == Purpose::kMove ? std::min(timeout, StuckAt()) : timeout;
}

}  // namespace coppice::replica
