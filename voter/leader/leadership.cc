#include "voter/leader/leadership.h"

#include <algorithm>
#include <utility>

#include "common/auth/simple_token.h"
#include "common/base/mutant.h"
#include "common/replica/lineage.h"
#include "voter/raft/quorum.h"

namespace coppice::voter {
namespace {

constexpr Micros kPromotionCheck = 20 * kMillisecond;
constexpr std::uint64_t kCaughtUpEntries = 1000;

}  // namespace

Leadership::Leadership(Time now, const Environment& environment, const Options& options)
    : env_(environment),
      options_(options),
      term_(env_.raft.status().term),
      lessor_(now, env_.core.store(), env_.lease_ages, options.election_timeout),
      sessions_(env_.session_tick, options.token_ttl,
                [&host = env_.host] { return host.RandomBytes(auth::kTokenKeyBytes); }),
      authority_(now, env_.raft.core().status().last_index),
      registry_(now, env_.core.registry()),
      versions_(env_.cluster.self, term_),
      inherited_version_(env_.core.registry().version()),
      changes_(env_.replacements),
      silence_(now, options.election_timeout) {
  held_.SetWaits(env_.core.read_leases().write_waits());
  env_.core.read_leases().SetIssuer(now, this);
}

Leadership::~Leadership() {
  env_.core.read_leases().SetIssuer(0, nullptr);
  env_.core.read_leases().SetWritesWaiting(0);
}

void Leadership::Step(Time now, const node::Log::Input& input, ProposalBatch& batch) {
  silence_.Step(now);
  unlisted_.insert(unlisted_.end(), input.registry_changes.begin(), input.registry_changes.end());
  if (facts_ != env_.core.board().pointer() || !input.registry_changes.empty()) FollowFacts();
  if (input.round_confirmed != 0) registry_.Confirmed(input.round_confirmed);
  for (const node::CoreRequest& request : input.requests) Take(now, request, batch);
  if (!input.renewals.empty()) TakeRenewals(now, input.renewals, batch);
  StepRegistry(now, batch);

  lessor_.Step(now, env_.core.gate().fresh_as_of(), from_lessor_);
  batch.commands.swap(from_lessor_.commands);
  if (const auto change = sessions_.Step(now, *env_.core.rules())) {
    batch.commands.push_back(
        mvcc::EncodeCommand(auth::EncodeChange(*change), {mvcc::Actor::Kind::kCluster}));
  }

  if (input.first_of_turn) held_.BeginTurn();
  for (const auto& [loop, tokens] : input.withdrawn) held_.Withdraw(loop, tokens);
  ObserveLog(now);
  if (!authority_.active() && held_.empty()) return;
  const auto classify = [this](std::string_view payload) {
    return authority_.Classify(payload, env_.core.store());
  };
  authority_.Proposing(now, held_.Filter(now, GateAt(now), classify, batch));
  env_.core.read_leases().Step(now, env_.core.LeaseProgress());  // ends this node's own leases
}

void Leadership::Take(Time now, const node::CoreRequest& request, ProposalBatch& batch) {
  if (const auto* lease = std::get_if<node::LeaseQuestion>(&request)) {
    lessor_.Take(now, *lease, from_lessor_);
  } else if (const auto* member = std::get_if<node::MemberQuestion>(&request)) {
    changes_.Ask(*member);
  } else if (const auto* bundle = std::get_if<replica::RenewBundle>(&request)) {
    TakeRenewals(now, *bundle, batch);
  } else if (const auto* used = std::get_if<node::SessionsInUse>(&request)) {
    sessions_.Used(used->sessions);
  } else if (const auto* downgrade = std::get_if<node::SetDowngrade>(&request)) {
    versions_.SetDowngrade(downgrade->target);
  }
}

void Leadership::Decline(const node::CoreRequest& request, std::vector<node::CoreReply>& replies) {
  if (const auto* lease = std::get_if<node::LeaseQuestion>(&request)) {
    replies.emplace_back(node::LeaseAnswer{lease->call});
  } else if (const auto* member = std::get_if<node::MemberQuestion>(&request)) {
    replies.emplace_back(node::MemberAnswer{member->call, {}, /*not_leader=*/true});
  }
}

// --- The registry and the cluster version.

void Leadership::TakeRenewals(Time now, const replica::RenewBundle& bundle, ProposalBatch& batch) {
  versions_.Received(now, bundle);
  registry_.Received(now, bundle, batch.control);
}

void Leadership::FollowFacts() {
  facts_ = env_.core.board().pointer();
  registry_.Changed();
  registry_.SetMembership(facts_->membership);
  versions_.Changed();
  if (inherited_version_ <= facts_->registry_version) {
    inherited_version_ = UINT64_MAX;
    versions_.MembersChanged();
  }
  for (; !unlisted_.empty() && unlisted_.front()->to <= facts_->registry_version;
       unlisted_.pop_front()) {
    for (const NodeId id : unlisted_.front()->nodes) versions_.NodeChanged(id);
  }
}

void Leadership::StepRegistry(Time now, ProposalBatch& batch) {
  registry_.Step(now, batch.control);
  if (env_.core.published_term() != term_ || facts_->members == nullptr) return;
  if (auto record = versions_.Step(now, *facts_->version, *facts_->members)) {
    replica::AttachPredecessors(*record, env_.core.lineage().Get().predecessors);
    batch.control.push_back(*std::move(record));
  }
}

// --- Members.

// Whoever is to be removed while it leads hands over first: so nobody waits for an election.
void Leadership::ChangeMembers(Time now) {
  if (now >= promote_at_) PromoteCaughtUp(now);
  if (!changes_.IsDue(now)) return;
  const raft::Core& raft = env_.raft.core();
  // What is in the log alone may be lost again: nothing is said, or built, on it.
  if (raft.configuration_index() > env_.raft.status().commit) return changes_.Wait(now);
  const auto last = static_cast<double>(env_.raft.wal().last_index().value());
  const MemberHealth health{
      env_.cluster.self,
      [this](NodeId id) { return env_.peers.Connected(id); },
      [&raft, last](NodeId id) { return static_cast<double>(raft.MatchOf(id).value()) / last; },
      options_.learners_max,
      &silence_,
      options_.replace_after};
  auto change = changes_.Next(env_.cluster.members, health);
  if (!change) return;
  if (env_.cluster.voters.size() > 1 && !raft::IsVoter(change->configuration, env_.cluster.self)) {
    changes_.Withdraw();
    changes_.LostLead();
    return env_.raft.Input(raft::ResignLeadership{});
  }
  env_.raft.Input(*std::move(change));
}

void Leadership::PromoteCaughtUp(Time now) {
  promote_at_ = kNever;
  for (const replica::Member& member : env_.cluster.members.members) {
    if (!member.joining) continue;
    promote_at_ = now + kPromotionCheck;
    const std::optional<std::uint64_t> lag = env_.raft.core().LagOf(member.id, now);
    const bool here = member.directory != 0 && lag && *lag <= kCaughtUpEntries;
    if (here && env_.peers.Connected(member.id) && changes_.idle()) {
      changes_.Ask(replica::MemberVotes{member.id});
    }
  }
}

// --- Read leases.

void Leadership::ObserveLog(Time now) {
  node::ReadLeases& leases = env_.core.read_leases();
  leases.FollowList();
  const node::Log::Standing log = env_.core.log().standing();
  authority_.Observe(now, {log.last, env_.core.applied(), log.newest_change},
                     leases.board()->list());
}

HeldWrites::Gate Leadership::GateAt(Time now) const {
  const bool closed = now < authority_.ClosedUntil();
  return {closed ? 0 : ~env_.core.read_leases().lent(), authority_.generation()};
}

// --- Results.

void Leadership::AfterRaft(Time now, const RaftDriver::Output& done) {
  if (authority_.proposing() != 0) authority_.Proposed(env_.raft.core().status().last_index);
  for (const raft::ProposeResult& result : done.proposed) {
    if (result.token == MemberChanges::kToken) changes_.Proposed(now, result);
  }
  if (COPPICE_MUTANT(kUncommittedMembers)) changes_.Applied(done.appended);
}

void Leadership::Applied(Time now, std::span<const EntryPtr> entries,
                         const mvcc::ApplyOutput& out) {
  changes_.Applied(entries);
  lessor_.Applied(now, out.leases, from_lessor_);
  sessions_.FollowTick();
  const Entry& last = *entries.back();
  if (last.kind() == RecordKind::kControl) versions_.Applied(last.payload());
  if (last.kind() == RecordKind::kConfiguration) versions_.MembersChanged();
}

void Leadership::AfterApply(Time now, std::vector<node::CoreReply>& replies) {
  ObserveLog(now);
  held_.Progress(authority_.log().last, authority_.log().applied);
  env_.core.read_leases().SetWritesWaiting(held_.size());
  TakeReplies(replies);
}

void Leadership::End(ProposalBatch& refused, std::vector<node::CoreReply>& replies) {
  held_.Refuse(refused);
  lessor_.StepDown(from_lessor_);
  changes_.LostLead();
  TakeReplies(replies);
}

void Leadership::TakeReplies(std::vector<node::CoreReply>& replies) {
  for (const node::LeaseAnswer& answer : from_lessor_.answers) replies.emplace_back(answer);
  from_lessor_.answers.clear();
  changes_.TakeAnswers(replies);
}

Time Leadership::NextDeadline(Time now) const {
  if (facts_ != env_.core.board().pointer() || ReleasesWrites(now)) return now;
  const Time opens_at = authority_.ClosedUntil();
  return std::min({lessor_.NextDeadline(), sessions_.NextDeadline(*env_.core.rules()),
                   registry_.next_step(),
                   env_.core.published_term() == term_ ? versions_.NextDeadline() : kNever,
                   changes_.NextDeadline(), promote_at_, opens_at > now ? opens_at : kNever});
}

}  // namespace coppice::voter
