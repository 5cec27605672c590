#include "test/sim/volume_loss.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "test/sim/machine.h"
#include "test/sim/members.h"
#include "test/sim/world.h"

namespace coppice::sim {

bool VolumeLoss::on() const {
  return world_.plan().Has(FaultKind::kVolumeLoss);
}

std::vector<Machine*> VolumeLoss::Voters() {
  std::vector<Machine*> voters;
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    if (world_.machine(i).role() == NodeRole::kVoter) voters.push_back(&world_.machine(i));
  }
  return voters;
}

void VolumeLoss::Start() {
  rng_ = Rng(world_.plan().seed, 0x701055);
  if (on()) Next();
}

void VolumeLoss::Next() {
  const Micros mean = world_.plan().intervals[static_cast<std::size_t>(FaultKind::kVolumeLoss)];
  world_.scheduler().After(rng_.Between(mean / 10, mean * 19 / 10), [this] {
    if (stopped_) return;
    Strike();
    Next();
  });
}

// Strikes one voter, or two at once, as long as the others remain a quorum.
void VolumeLoss::Strike() {
  const std::vector<Machine*> voters = Voters();
  for (int count = rng_.Chance(0.3) ? 2 : 1; count > 0; --count) {
    Machine& machine = *voters[rng_.Below(voters.size())];
    if (machine.member == NodeId() || !MayLose(world_, machine)) continue;
    const bool together = std::any_of(voters.begin(), voters.end(), [&](const Machine* other) {
      return other != &machine && other->rejoining;
    });
    world_.coverage().Add("volumes-lost");
    if (machine.rejoining) world_.coverage().Add("volumes-lost-while-rejoining");
    if (together) world_.coverage().Add("volumes-lost-together");
    Lose(machine);
  }
}

void VolumeLoss::Lose(Machine& machine) {
  COPPICE_LOG(kInfo, "{} loses its volume", machine.name());
  world_.Kill(machine, /*power_loss=*/true, rng_);
  world_.LoseVolume(machine);
  forgotten_.insert(machine.member);
  machine.rejoining = true;
  machine.joins = rng_.Chance(0.3);  // --initial-cluster-state may be either
  world_.StartLater(machine, rng_.Between(50 * kMillisecond, 2 * kSecond));
}

// A message that arrives after its sender's loss may arrive after the leader's decision too.
void VolumeLoss::Took(const std::string& name, NodeId from) {
  if (on() && !forgotten_.contains(from)) observed_[name].heard_at[from] = world_.scheduler().now();
}

void VolumeLoss::Turned(Machine& machine) {
  if (!on()) return;
  CheckIdentity(machine);
  const voter::RaftDriver& driver = machine.voter()->driver();
  const raft::Core& core = driver.core();
  const Term term = driver.status().term;
  const bool leads = driver.status().role == raft::Role::kLeader;
  Observed& seen = observed_[machine.name()];
  if (leads && std::exchange(seen.leading, term) != term) {
    seen.leading_since = world_.scheduler().now();
  }
  const Index index = core.configuration_index();
  if (std::exchange(seen.members_index, index) == index && leads) return;
  replica::Membership next;
  replica::DecodeMembership(core.configuration().members, next);
  if (leads && core.TermAt(index) == term) CheckChange(machine.name(), seen, next);
  seen.members = std::move(next);
}

void VolumeLoss::CheckIdentity(Machine& machine) {
  const node::Facts& facts = machine.voter()->tier().facts();
  if (facts.node == NodeId()) return;
  if (forgotten_.contains(facts.node)) {
    return world_.Violated("Amnesia", fmt::format("{} runs as member {:x}, whose log it has lost",
                                                  machine.name(), facts.node.value()));
  }
  if (cluster_id_ == 0) cluster_id_ = facts.cluster_id;
  const replica::Membership& members = world_.log().members();
  const replica::Member* const member = members.Find(facts.node);
  if (facts.cluster_id != cluster_id_ || (member == nullptr && !members.HasRemoved(facts.node))) {
    return world_.Violated(
        "One cluster", fmt::format("{} runs as member {:x} of cluster {:x}, which the log lacks",
                                   machine.name(), facts.node.value(), facts.cluster_id));
  }
  if (member != nullptr && !member->joining && std::exchange(machine.rejoining, false)) {
    world_.coverage().Add("voters-rejoined");
  }
}

// `leader` has just appended the configuration `next`.
void VolumeLoss::CheckChange(const std::string& leader, const Observed& seen,
                             const replica::Membership& next) {
  const Plan& plan = world_.plan();
  const auto joining = std::count_if(next.members.begin(), next.members.end(),
                                     [](const replica::Member& member) { return member.joining; });
  if (joining > 1) world_.Violated("Rejoin", leader + " replaces two voters at a time");
  for (const replica::Member& member : next.members) {
    if (member.joining || seen.members.Find(member.id) != nullptr) continue;
    world_.Violated("Rejoin", fmt::format("{} gave {} a vote at once", leader, member.name));
  }
  for (const replica::Member& old : seen.members.members) {
    if (next.Find(old.id) != nullptr) continue;
    world_.coverage().Add("members-replaced-for-a-rejoin");
    const auto heard = seen.heard_at.find(old.id);
    const Time since =
        std::max(seen.leading_since, heard == seen.heard_at.end() ? 0 : heard->second);
    const Micros silent = world_.scheduler().now() - since;
    // The margin covers the rate of the leader's clock, and its waits for the disk within a turn.
    if (silent >= plan.replace_after / 2 || plan.Has(FaultKind::kClockJump)) continue;
    world_.Violated("Rejoin", fmt::format("{} replaced {} after {} ms of silence", leader, old.name,
                                          silent / kMillisecond));
  }
}

void VolumeLoss::LoseQuorum() {
  if (!on()) return;
  std::vector<Machine*> lost = Voters();
  const std::size_t count = (lost.size() + 1) / 2;
  while (lost.size() > count) {
    lost.erase(lost.begin() + static_cast<std::ptrdiff_t>(rng_.Below(lost.size())));
  }
  for (Machine* const machine : lost) Lose(*machine);
  world_.RunUntil(world_.scheduler().now() + 3 * world_.plan().replace_after);
  for (Machine* const machine : lost) {
    if (machine->up() && machine->voter() == nullptr) continue;
    world_.Violated("One cluster", machine->name() + " does not wait, although it has no quorum");
  }
  world_.coverage().Add("quorums-lost-with-their-volumes");
}

}  // namespace coppice::sim
