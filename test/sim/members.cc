#include "test/sim/members.h"

#include <fmt/format.h>

#include <utility>

#include "common/api/errors.h"
#include "common/base/coding.h"
#include "common/base/log.h"
#include "test/sim/machine.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

std::vector<Machine*> Voters(World& world) {
  std::vector<Machine*> voters;
  for (std::size_t i = 0; i < world.machines(); ++i) {
    if (world.machine(i).role() == NodeRole::kVoter) voters.push_back(&world.machine(i));
  }
  return voters;
}

}  // namespace

MemberChanger::MemberChanger(World& world, ClientWorld& client)
    : world_(world), client_(client), rng_(world.plan().seed, 0x3e3be5) {}

MemberChanger::~MemberChanger() {
  *alive_ = false;
}

void MemberChanger::Start() {
  if (world_.plan().spare_voters > 0) Next();
}

void MemberChanger::Next() {
  world_.scheduler().After(rng_.Between(kSecond / 2, 5 * kSecond), [this, alive = alive_] {
    if (!*alive || stopped_) return;
    if (call_ == nullptr) Change();
    Next();
  });
}

// A voter that was let in, and has not run since, has not told its new id.
void MemberChanger::LookUpIds() {
  for (const replica::Member& member : world_.log().members().members) {
    for (Machine* const machine : Voters(world_)) {
      const std::string& url = member.peer_urls.front();
      if (url == machine->peer_url() || url == machine->peer_url(true)) machine->member = member.id;
    }
  }
}

void MemberChanger::Change() {
  LookUpIds();
  std::vector<Machine*> spares;
  std::vector<Machine*> others;  // that could be removed
  const replica::Membership& members = world_.log().members();
  for (Machine* const machine : Voters(world_)) {
    const bool unclear = machine->removed && members.Find(machine->member) != nullptr;
    if ((machine->refused || unclear) && rng_.Chance(0.7)) return Replace(*machine);
    if (machine->absent) spares.push_back(machine);
    if (machine->expected() && MayLose(world_, *machine)) others.push_back(machine);
  }
  for (const replica::Member& member : members.members) {
    if (member.learner && rng_.Chance(0.6)) return Promote(member);
  }
  if (!spares.empty() && (others.empty() || rng_.Chance(0.5))) {
    return Add(*spares[rng_.Below(spares.size())]);
  }
  if (others.empty()) return;
  Machine& machine = *others[rng_.Below(others.size())];
  const replica::Member* const member = members.Find(machine.member);
  if (member != nullptr && rng_.Chance(0.3)) return Move(machine, *member);
  Remove(machine);
}

// One that does not start any more, or may have been removed. Its address is free once it is no
// member.
void MemberChanger::Replace(Machine& machine) {
  if (world_.log().members().Find(machine.member) != nullptr) return Remove(machine);
  world_.Renew(machine);
  Add(machine);
}

void MemberChanger::Add(Machine& spare) {
  if (world_.log().members().Find(spare.member) != nullptr) return Remove(spare);
  std::string request;
  PutBytesField(request, 1, spare.peer_url());
  PutIntField(request, 2, rng_.Chance(0.3) ? 1 : 0);  // a Raft learner
  Call(Kind::kAdd, &spare, "/etcdserverpb.Cluster/MemberAdd", std::move(request));
}

void MemberChanger::Remove(Machine& machine) {
  std::string request;
  PutIntField(request, 1, machine.member.value());
  // From now on it may be; and if it was asked before, a refusal now says nothing of that.
  first_time_ = !std::exchange(machine.removed, true);
  Call(Kind::kRemove, &machine, "/etcdserverpb.Cluster/MemberRemove", std::move(request));
}

void MemberChanger::Promote(const replica::Member& learner) {
  std::string request;
  PutIntField(request, 1, learner.id.value());
  Call(Kind::kOther, nullptr, "/etcdserverpb.Cluster/MemberPromote", std::move(request));
}

// To the other one of its two addresses.
void MemberChanger::Move(Machine& machine, const replica::Member& member) {
  const bool moved = member.peer_urls.front() == machine.peer_url(true);
  std::string request;
  PutIntField(request, 1, member.id.value());
  PutBytesField(request, 2, machine.peer_url(!moved));
  Call(Kind::kOther, nullptr, "/etcdserverpb.Cluster/MemberUpdate", std::move(request));
}

void MemberChanger::Call(Kind kind, Machine* subject, std::string_view method,
                         std::string request) {
  kind_ = kind;
  subject_ = subject;
  CallOptions options;
  options.path = method;
  options.timeout = 3 * kSecond;
  const std::size_t endpoint = rng_.Below(client_.endpoints().size());
  call_ = client_.Open(static_cast<int>(endpoint), options, *this);
  COPPICE_LOG(kInfo, "the operator asks {} for {} of {}", client_.endpoints()[endpoint].name,
              method, subject == nullptr ? "a member" : subject->name());
  call_->Send(std::move(request));
  call_->HalfClose();
}

void MemberChanger::OnEnd(const CallEnd& end) {
  call_.reset();
  COPPICE_LOG(kInfo, "the operator is told: {}", end.status.ok() ? "done" : MessageOf(end.status));
  if (kind_ == Kind::kAdd) {
    // If it was not added it is told so.
    subject_->absent = subject_->removed = false;
    return world_.StartLater(*subject_, rng_.Between(1, kSecond));
  }
  if (kind_ != Kind::kRemove) return;
  if (end.status.ok() && world_.log().members().Find(subject_->member) != nullptr) {
    world_.Violated("Members", fmt::format("{} is a member, though a client was told that it was "
                                           "removed",
                                           subject_->name()));
  }
  const std::string_view why = MessageOf(end.status);
  const bool refused = end.certainly_not_sent || api::IsAuthRefusal(end.status) ||
                       end.status.code() == StatusCode::kFailedPrecondition ||
                       why.find("unhealthy") != std::string_view::npos;
  if (refused && first_time_) subject_->removed = false;
}

// Who has no vote yet may get it at any time, and counts as if it had one, and were lost.
bool MayLose(World& world, const Machine& machine) {
  const replica::Membership& members = world.log().members();
  std::size_t well = 0;
  for (const Machine* const other : Voters(world)) {
    const replica::Member* const member = members.Find(other->member);
    const bool votes = member != nullptr && !member->learner && !member->joining;
    if (votes && other->expected() && !other->rejoining && other != &machine) ++well;
  }
  return well >= members.members.size() / 2 + 1;
}

std::string MembersDiffer(World& world) {
  const replica::Membership& members = world.log().members();
  for (std::size_t i = 0; i < world.machines(); ++i) {
    Machine& machine = world.machine(i);
    node::StoreTier* const tier = machine.tier_of_store();
    if (tier == nullptr) continue;
    if (members.HasRemoved(machine.member)) {
      return fmt::format("{} was removed, and takes part", machine.name());
    }
    if (voter::Voter* const voter = machine.voter(); voter != nullptr && machine.expected()) {
      replica::Membership newest;
      replica::DecodeMembership(voter->driver().core().configuration().members, newest);
      if (newest != members) return machine.name() + " counts votes by other members";
    }
    // Without members: as the cluster began.
    const replica::Membership& known = *tier->facts().membership;
    if (!machine.expected() || known == members) continue;
    if (known.members.empty() && !world.log().members_changed()) continue;
    return fmt::format(
        "{} knows {} members, {} of them removed, and the log has {} and {}, or others",
        machine.name(), known.members.size(), known.removed.size(), members.members.size(),
        members.removed.size());
  }
  return {};
}

}  // namespace coppice::sim
