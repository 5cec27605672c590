// Who leads: pre-vote, votes, timeouts (thesis sections 3.4, 3.6.1, 4.2.3, 9.6).
//
// Jitter keeps campaigns apart only if it is much longer than a message takes. Between distant
// voters they overlap, and their pre-vote requests cross. Both then know of the other before either
// has won, and the one without precedence yields for the round trip that its pre-vote has measured
// (docs/internals/adr/0019-silent-leaders.md). Yielding only delays: nobody is refused for it.

#include <algorithm>
#include <tuple>
#include <utility>

#include "common/base/check.h"
#include "common/base/coding.h"
#include "common/base/mutant.h"
#include "voter/raft/core_impl.h"

namespace coppice::raft {
namespace {

// When a leader's process died its followers know at once: a short jitter separates their
// campaigns, where an election timeout would only add to the outage.
constexpr Micros kGoneJitter = 50 * kMillisecond;
constexpr Micros kSilentJitter = 20 * kMillisecond;  // their timers for a silence differ already

}  // namespace

Time Core::Impl::DrawElectionTime() {
  return now_ + rng_.Between(config_.election_timeout, 2 * config_.election_timeout);
}

Time Core::Impl::DrawRetryTime() {
  return now_ + rng_.Between(config_.election_timeout / 20, config_.election_timeout / 4);
}

const Time* Core::Impl::ElectionTime() const {
  if (const auto* state = std::get_if<Follower>(&role_)) return &state->election_at;
  if (const auto* state = std::get_if<PreCandidate>(&role_)) return &state->election_at;
  if (const auto* state = std::get_if<Candidate>(&role_)) return &state->election_at;
  return nullptr;
}

void Core::Impl::RestartElectionTimer() {
  std::visit(
      [this](auto& state) {
        if constexpr (requires { state.election_at; }) state.election_at = DrawElectionTime();
      },
      role_);
}

bool Core::Impl::CanCampaign() const {
  return std::any_of(configurations_.begin(), configurations_.end(),
                     [this](const auto& known) { return IsVoter(known.second, config_.id); });
}

bool Core::Impl::HearsLeader() const {
  if (std::holds_alternative<Leader>(role_)) return true;  // else it had stepped down
  const auto* follower = std::get_if<Follower>(&role_);
  return follower != nullptr && follower->leader != NodeId(0) && !pulse_.doubtful(now_) &&
         now_ < follower->heard + config_.election_timeout;
}

void Core::Impl::HeardLeader(Follower& follows) {
  follows.heard = now_;
  follows.election_at = DrawElectionTime();
  if (std::exchange(pulse_term_, term_) != term_) pulse_.Reset(now_);
  pulse_.Heard(now_);
}

// A leader that hangs, or is cut off, is given up before an election timeout has passed.
void Core::Impl::CountSilence() {
  Follower* follows = follower();
  if (follows == nullptr || follows->leader == NodeId(0) || pulse_.stopped()) return;
  pulse_.Count(now_);
  if (!pulse_.stopped()) return;
  follows->election_at = std::min(follows->election_at, now_ + rng_.Between(0, kSilentJitter));
}

void Core::Impl::BecomeFollower(Term term, NodeId leader_id) {
  COPPICE_CHECK(term >= term_);
  if (Leader* leads = leader()) leads->reads.RefuseAll(out_->reads_refused);
  const Time* election = ElectionTime();
  if (term != term_) pulse_.Reset(now_);
  Follower next;
  next.leader = leader_id;
  next.heard = next.append_at = now_;
  // A higher term alone is no sign of a live leader: the old deadline stays.
  next.election_at = leader_id == NodeId(0) && election != nullptr && *election > now_
                         ? *election
                         : DrawElectionTime();
  role_ = std::move(next);
  if (term == term_) return;
  term_ = term;
  vote_ = NodeId(0);
  SaveHardState();
}

void Core::Impl::OnElectionTime() {
  if (own_.saves_vote) return RestartElectionTimer();
  const auto* state = std::get_if<PreCandidate>(&role_);
  // The rival has not come. After a pause, though, the pre-votes are too old to act on.
  const bool won = state != nullptr && state->yields &&
                   now_ - state->campaign.began <= 2 * config_.election_timeout;
  won ? BecomeCandidate(/*transfer=*/false) : BecomePreCandidate();
}

void Core::Impl::BecomePreCandidate() {
  PreCandidate next;
  next.votes[config_.id] = true;
  next.campaign.began = now_;
  // An answer does not say which request it is for, so round trips count from the first one.
  auto* before = std::get_if<PreCandidate>(&role_);
  if (before != nullptr && now_ - before->campaign.began < config_.election_timeout) {
    next.campaign = std::move(before->campaign);
  }
  if (before != nullptr) next.candidacy = std::move(before->candidacy);
  if (auto* candidate = std::get_if<Candidate>(&role_))
    next.candidacy = std::move(candidate->votes);
  // Others may notice a little later that the leader is silent.
  next.election_at =
      pulse_.stopped() ? DrawRetryTime() + next.campaign.round_trip : DrawElectionTime();
  role_ = std::move(next);
  const PreVoteRequest request{term_ + 1, log_.last_index(), log_.last_term()};
  for (const NodeId id : VotersOf(configuration())) {
    if (id != config_.id) SendNow(id, request);
  }
  CountPreVotes();
}

void Core::Impl::BecomeCandidate(bool transfer) {
  Candidate next;
  next.votes[config_.id] = true;
  next.election_at = DrawElectionTime();
  next.appointed = transfer;
  if (const auto* before = std::get_if<PreCandidate>(&role_)) {
    next.round_trip = before->campaign.round_trip;
  }
  role_ = std::move(next);
  ++term_;
  vote_ = config_.id;
  SaveHardState();
  // Nobody may answer before our own vote is on disk: a restart could give it to another.
  const VoteRequest request{term_, log_.last_index(), log_.last_term(), transfer};
  for (const NodeId id : VotersOf(configuration())) {
    if (id != config_.id) SendAfterDurable(id, request);
  }
  CountElectionVotes();
}

void Core::Impl::On(NodeId from, const PreVoteRequest& m) {
  // A new term would void the vote that is being saved, and the next one would be just as late.
  if (own_.saves_vote) return;
  // Granting promises nothing: neither term nor vote changes.
  const bool hears = HearsLeader() && !COPPICE_MUTANT(kGrantWhileHearing);
  const bool granted = m.term > term_ && !hears && log_.UpToDate(m.last_index, m.last_term);
  SendNow(from, PreVoteReply{granted ? m.term : term_, granted});
  if (Follower* follows = follower(); granted && follows != nullptr) {
    // The sender is about to campaign; one that starts just after it would split the votes.
    follows->election_at = std::max(follows->election_at, DrawRetryTime());
  }
  auto* state = std::get_if<PreCandidate>(&role_);
  if (state != nullptr && !state->yields && m.term > term_) MeetRival(*state, from, m);
}

// The more complete log has precedence, and among equal logs the lower ID.
void Core::Impl::MeetRival(PreCandidate& state, NodeId rival, const PreVoteRequest& m) {
  if (std::tuple(m.last_term, m.last_index, config_.id) >
      std::tuple(log_.last_term(), log_.last_index(), rival)) {
    state.campaign.rival_at = now_;
    return;
  }
  // A voter that was farther from the leader lost it later, and has fewer entries. It refused us
  // while it heard the leader, and we refuse it for its log: ask again now.
  const auto vote = state.votes.find(rival);
  const bool refused_us = vote != state.votes.end() && !vote->second;
  if (refused_us && !log_.UpToDate(m.last_index, m.last_term)) BecomePreCandidate();
}

void Core::Impl::On(NodeId from, const PreVoteReply& m) {
  auto* state = std::get_if<PreCandidate>(&role_);
  if (state == nullptr || state->yields || (m.granted && m.term != term_ + 1)) return;
  Campaign& campaign = state->campaign;
  if (campaign.answered.insert(from).second) {
    // Capped, because the first requests may have been lost.
    campaign.round_trip = std::min(now_ - campaign.began, config_.election_timeout / 2);
  }
  state->votes[from] = m.granted;
  CountPreVotes();
}

Tally Core::Impl::Count(const std::map<NodeId, bool>& votes) const {
  return CountVotes(configuration(), [&votes](NodeId id) -> std::optional<bool> {
    const auto vote = votes.find(id);
    if (vote == votes.end()) return std::nullopt;
    return vote->second;
  });
}

void Core::Impl::CountPreVotes() {
  auto& state = std::get<PreCandidate>(role_);
  const Tally tally = Count(state.votes);
  if (tally == Tally::kLost) return BecomeFollower(term_, NodeId(0));
  if (tally != Tally::kWon) return;
  const Campaign& campaign = state.campaign;
  state.yields = campaign.rival_at &&
                 now_ - *campaign.rival_at <= campaign.round_trip + config_.election_timeout / 20;
  if (!state.yields) return BecomeCandidate(/*transfer=*/false);
  // Our pre-vote reaches the rival, and its vote request comes back, within a round trip and a
  // sync.
  state.election_at = DrawRetryTime() + campaign.round_trip;
}

void Core::Impl::On(NodeId from, const VoteRequest& m) {
  // Here m.term == term_. Thesis section 3.4: one vote a term, first come first served; section
  // 3.6.1: only for a log that holds all that may be committed.
  const bool free = vote_ == from || (vote_ == NodeId(0) && LeaderId() == NodeId(0));
  const bool granted = free && log_.UpToDate(m.last_index, m.last_term);
  if (!granted) {
    SendNow(from, VoteReply{term_, false});
    return;
  }
  if (vote_ != from) {
    vote_ = from;
    if (!COPPICE_MUTANT(kVoteBeforeSave)) SaveHardState();
  }
  if (Follower* follows = follower()) follows->election_at = DrawElectionTime();
  SendAfterDurable(from, VoteReply{term_, true});
}

void Core::Impl::On(NodeId from, const VoteReply& m) {
  if (auto* late = std::get_if<PreCandidate>(&role_); late != nullptr && !late->candidacy.empty()) {
    late->candidacy[from] = m.granted;
    if (Count(late->candidacy) == Tally::kWon) BecomeLeader();
    return;
  }
  auto* state = std::get_if<Candidate>(&role_);
  if (state == nullptr) return;
  state->votes[from] = m.granted;
  // The votes are split, perhaps with a voter that is gone for good. A quorum had pre-voted, so
  // there is no leader to disturb, and waiting a whole timeout only adds to the outage. Votes from
  // farther away may still come.
  if (!m.granted) {
    state->election_at = std::min(state->election_at, DrawRetryTime() + state->round_trip);
  }
  CountElectionVotes();
}

void Core::Impl::CountElectionVotes() {
  const Tally tally = Count(std::get<Candidate>(role_).votes);
  if (tally == Tally::kWon) BecomeLeader();
  if (tally == Tally::kLost) BecomeFollower(term_, NodeId(0));
}

void Core::Impl::BecomeLeader() {
  if (pulse_.stopped()) ++silent_leaders_;
  pulse_.Reset(now_);
  Leader next;
  if (const auto* candidate = std::get_if<Candidate>(&role_)) next.appointed = candidate->appointed;
  for (const NodeId id : MembersOf(configuration())) {
    if (id != config_.id) next.peers.emplace(id, Progress(log_.last_index() + 1, now_));
  }
  next.heartbeat_at = now_ + config_.heartbeat_interval;
  next.term_start = log_.last_index() + 1;
  for (Index index = commit_ + 1; index <= log_.last_index(); ++index) {
    next.uncommitted_bytes += log_.At(index)->record().size();
  }
  role_ = std::move(next);
  std::string term_id;
  if (config_.term_id_seed != 0) PutLe(term_id, Rng(config_.term_id_seed, term_.value()).Next());
  // Thesis section 6.4: what earlier terms left is committed through an entry of this one.
  EntryPtr noop = Entry::Make(term_, log_.last_index() + 1, RecordKind::kNoop, term_id);
  leader()->uncommitted_bytes += noop->record().size();
  AppendEntry(std::move(noop));
  SendEntriesToAll(*leader());
}

void Core::Impl::On(const PeerGone& input) {
  if (Leader* leads = leader()) {
    const auto peer = leads->peers.find(input.peer);
    // What was on its way to it is lost.
    if (peer != leads->peers.end() && peer->second.state() == Progress::State::kReplicate) {
      peer->second.BecomeProbe();
    }
    return;
  }
  Follower* follows = follower();
  if (follows == nullptr || follows->leader != input.peer) return;
  follows->leader = NodeId(0);
  follows->election_at = now_ + rng_.Between(0, kGoneJitter);
}

}  // namespace coppice::raft
