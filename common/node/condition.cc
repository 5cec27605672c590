#include "common/node/condition.h"

#include <tuple>
#include <utility>

namespace coppice::node {
namespace {

Condition::Data DecideData(const Evidence& in) {
  using Data = Condition::Data;
  if (in.below_rules_floor) return Data::kRulesInDoubt;
  if (in.below_served_mark) return in.had_data ? Data::kBelowMark : Data::kJoiningBelowMark;
  return in.had_data ? Data::kPresent : Data::kJoining;
}

// Readiness needs the registration, so that a client that asks any node for the members finds it.
std::pair<Condition::State, const char*> DecideState(const Evidence& in, const Condition& known) {
  using State = Condition::State;
  const char* const trouble = Describe(in.trouble);
  if (IsStall(in.trouble)) return {State::kStalled, trouble};
  const bool caught_up = in.had_round && in.registered && in.contact.current && !in.apply_blocked &&
                         !known.withholds_data();
  if (caught_up) return {in.trouble == Trouble::kSlow ? State::kSlow : State::kReady, trouble};
  if (!known.has_leader) return {State::kNoLeader, Condition::kNoLeader};
  if (in.contact.cut_off != nullptr) return {State::kCutOff, in.contact.cut_off};
  return {State::kCatchingUp, trouble};
}

}  // namespace

Condition DecideCondition(const Evidence& in) {
  const bool follows_etcd = in.attached && in.knows_leader;
  Condition out;
  out.trouble = in.trouble;
  out.data = DecideData(in);
  // A slow etcd can delay the rounds for longer than this cluster's election timeouts.
  out.confirmed = in.contact.has_leader || (follows_etcd && in.had_round && in.recent_round);
  out.has_leader = out.confirmed && in.knows_leader && !IsStall(in.trouble);
  out.relays_to_etcd = follows_etcd && in.contact.has_route &&
                       (!IsStall(in.trouble) || in.trouble == Trouble::kAwaitsEtcd);
  out.loading = in.loading;
  out.commit_stalled = in.commit_stalled;
  out.low_on_disk = in.low_on_disk;
  out.stopping = in.stopping;
  std::tie(out.state, out.fault) = DecideState(in, out);
  // A node also trails while it replays after its start, or waits for entries or a snapshot.
  out.applies_slowly =
      out.slow() || (in.trouble == Trouble::kSlow && in.has_backlog && !in.apply_blocked);
  return out;
}

}  // namespace coppice::node
