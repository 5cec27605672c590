// The part of World that waits for a healed cluster to recover.
#include <fmt/format.h>

#include <string>

#include "test/sim/world.h"

namespace coppice::sim {
namespace {

// What even a partial copy of the registry must have, and the other proxies if `complete`.
std::string RecordsFor(const replica::Registry& registry, const std::string& proxy, bool complete) {
  if (complete) return registry.Contents().fields;
  std::string fields;
  registry.AppendBackends(fields);
  if (const auto* own = registry.FindNamesake(proxy, NodeId())) {
    replica::Registry::AppendNode(*own, fields);
  }
  return fields;
}

std::string RegistriesDiffer(World& world) {
  const replica::Registry* stored = nullptr;
  for (std::size_t i = 0; i < world.machines() && stored == nullptr; ++i) {
    node::StoreTier* const tier = world.machine(i).tier_of_store();
    if (tier != nullptr && world.machine(i).expected()) stored = &tier->core().registry();
  }
  for (std::size_t i = 0; i < world.machines() && stored != nullptr; ++i) {
    Machine& machine = world.machine(i);
    if (machine.proxy() == nullptr || !machine.expected()) continue;
    const replica::Registry& copy = machine.proxy()->loop(0).pool().registry();
    if (RecordsFor(copy, machine.name(), !copy.partial()) !=
        RecordsFor(*stored, machine.name(), !copy.partial())) {
      return machine.name() + " has another registry";
    }
  }
  return {};
}

// The record lists exactly the members. It is the same in every store.
std::string VersionsDiffer(World& world) {
  const replica::ClusterVersion* first = nullptr;
  for (std::size_t i = 0; i < world.machines(); ++i) {
    Machine& machine = world.machine(i);
    if (machine.tier_of_store() == nullptr || !machine.expected()) continue;
    const node::Facts& facts = machine.tier_of_store()->facts();
    const replica::ClusterVersion& record = *facts.version;
    if (first == nullptr) first = &record;
    if (record.nodes != first->nodes) return machine.name() + " has another version record";
    if (!facts.is_leader) continue;
    if (record.nodes.size() != facts.members->size()) return "the version record is out of date";
    for (const replica::Registration& member : *facts.members) {
      if (!record.Find(member.id)) return "the version record lacks " + member.name;
    }
  }
  return {};
}

}  // namespace

// A holder that missed a recall gets no leases for five durations, so this may take a while.
void World::AwaitReadLeases() {
  const Time deadline = scheduler_.now() + plan_.settle_max;
  while (!failed()) {
    std::string why;
    for (std::size_t i = 0; i < endpoints_.size() && why.empty(); ++i) {
      if (machines_[i]->expected()) why = workload_->AwaitedAt(endpoints_[i].name);
    }
    if (why.empty()) return;
    if (scheduler_.now() >= deadline) {
      return Violated("leased-live",
                      fmt::format("{} s after everything was healed: {}",
                                  (plan_.settle_max + plan_.healed_for) / kSecond, why));
    }
    CheckNoneCorrupt();
    RunUntil(scheduler_.now() + kLook);
  }
}

bool World::Settle() {
  const Time deadline = scheduler_.now() + plan_.settle_max;
  while (scheduler_.now() < deadline && !failed()) {
    CheckNoneCorrupt();
    RunUntil(scheduler_.now() + kLook);
    if (workload_->Settled() && Converged(nullptr)) return true;
  }
  if (failed()) return false;
  std::string why;
  if (!workload_->Settled()) {
    why = workload_->Unsettled();
  } else {
    Converged(&why);
  }
  Violated("Liveness", fmt::format("{} s after everything was healed: {}",
                                   (plan_.settle_max + plan_.healed_for) / kSecond, why));
  return false;
}

// Every store that can be there is, is ready, and is the same.
bool World::Converged(std::string* why) {
  const StoreState* first = nullptr;
  const Aftermath now = Gather();
  for (const auto& machine : machines_) {
    if (!machine->expected()) continue;
    if (!machine->up() ||
        (machine->role() != NodeRole::kProxy && machine->tier_of_store() == nullptr)) {
      if (why != nullptr) *why = machine->name() + " does not run";
      return false;
    }
    node::StoreTier* const tier = machine->tier_of_store();
    if (machine->rejoining) {
      if (why != nullptr) *why = machine->name() + " has not rejoined";
      return false;
    }
    if (tier != nullptr && !tier->facts().condition.ready()) {
      if (why != nullptr) *why = machine->name() + " is not ready";
      return false;
    }
    if (tier != nullptr && !tier->facts().alarms.empty()) {
      if (why != nullptr) *why = machine->name() + " still has an alarm";
      return false;
    }
  }
  for (const StoreState& store : now.stores) {
    if (first == nullptr) first = &store;
    if (store.applied == first->applied && store.hash == first->hash) continue;
    if (why != nullptr) {
      *why = fmt::format(
          "{} has applied {} (revision {}, hash {:08x}), {} {} (revision {}, hash "
          "{:08x})",
          first->name, first->applied.value(), first->revision, first->hash, store.name,
          store.applied.value(), store.revision, store.hash);
    }
    return false;
  }
  if (first != nullptr && first->applied >= safety_.highest_commit()) {
    std::string differ = MembersDiffer(*this);
    if (differ.empty()) differ = RegistriesDiffer(*this);
    if (differ.empty()) differ = VersionsDiffer(*this);
    if (why != nullptr) *why = differ;
    return differ.empty();
  }
  if (why != nullptr) *why = "committed entries are not applied";
  return false;
}

}  // namespace coppice::sim
