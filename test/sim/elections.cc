#include "test/sim/elections.h"

#include <fmt/format.h>

#include <variant>

#include "common/base/coding.h"
#include "voter/raft/messages.h"
#include "voter/raft/quorum.h"

namespace coppice::sim {
namespace {

// A message's first byte is its number in the variant; its term follows. The rest, which may be
// long, is not looked at.
template <typename M>
bool Is(std::string_view message) {
  static const std::size_t kNumber = raft::Message(M()).index();
  return message.size() > sizeof(std::uint64_t) &&
         static_cast<unsigned char>(message.front()) == kNumber;
}

Term TermOf(std::string_view message) {
  return Term(GetLe<std::uint64_t>(message.data() + 1));
}

}  // namespace

// What a turn takes in may have come after its look at the clock, by the loop's hesitation.
Elections::Elections(const Plan& plan, std::vector<Violation>& violations)
    : gap_max_(2 * (plan.heartbeat - plan.hesitation_max)),
      heard_for_(3 * plan.election_timeout),
      violations_(violations) {}

void Elections::Sent(std::string_view message) {
  if (Is<raft::TimeoutNow>(message)) handed_over_.insert(TermOf(message));
}

void Elections::Took(Process& process, NodeId from, std::string_view message) {
  if (!Is<raft::Append>(message)) return;
  const Time local = process.machine_clock().Now();
  Voter& voter = voters_[process.name()];
  const Term term = TermOf(message);
  const bool same = voter.leader == from && voter.leader_term == term;
  if (!same || local - voter.heard_at > gap_max_) {
    voter.hears_since = process.fabric().scheduler.now();
  }
  voter.leader = from;
  voter.leader_term = term;
  voter.heard_at = local;
}

void Elections::Turned(Process& process, voter::Voter& voter) {
  const Time now = process.fabric().scheduler.now();
  const raft::Status& status = voter.driver().status();
  Voter& seen = voters_[process.name()];
  seen.id = voter.tier().facts().node;
  seen.clock = &process.machine_clock();
  if (status.term != seen.term || status.role == raft::Role::kLeader) {
    seen.configuration = voter.driver().core().configuration();
  }
  // While its disk is full, its core is given nothing of what comes in.
  const bool stalled =
      status.leader == NodeId() && voter.driver().core().status().leader != NodeId();
  if (stalled) seen.hears_since = now;
  if (status.role != raft::Role::kLeader || status.term != seen.term) seen.leads_since = kNever;
  if (status.role == raft::Role::kLeader && seen.leads_since == kNever) seen.leads_since = now;
  if (status.term == seen.term) return;
  const bool restarted = seen.term == Term();
  const bool for_itself = voter.driver().core().hard_state().vote == seen.id;
  if (for_itself && !restarted) Campaigned(process.name(), seen, status.term, now);
  seen.term = status.term;
}

bool Elections::Hears(const Voter& voter, const Voter& leader, Time now) const {
  if (&voter == &leader) return now - leader.leads_since >= heard_for_;
  return voter.term == leader.term && voter.leader == leader.id &&
         voter.leader_term == leader.term && now - voter.hears_since >= heard_for_ &&
         voter.clock->Now() - voter.heard_at <= gap_max_;
}

void Elections::Campaigned(const std::string& name, const Voter& candidate, Term term, Time now) {
  for (const auto& [leader_name, leader] : voters_) {
    if (leader.leads_since == kNever || leader_name == name) continue;
    if (leader.term >= term || handed_over_.contains(leader.term)) continue;
    std::set<NodeId> hearing;
    for (const auto& [other_name, other] : voters_) {
      if (Hears(other, leader, now)) hearing.insert(other.id);
    }
    const auto hears = [&hearing](NodeId id) { return hearing.contains(id); };
    if (!raft::IsQuorum(leader.configuration, hears)) continue;
    if (raft::IsQuorum(candidate.configuration, [&](NodeId id) { return !hears(id); })) continue;
    violations_.push_back(
        {"Election", fmt::format("{} campaigns in term {}, though a quorum of the voters hears {}, "
                                 "which leads in term {}",
                                 name, term.value(), leader_name, leader.term.value())});
  }
}

}  // namespace coppice::sim
