#include "test/sim/quiet.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/check.h"
#include "test/sim/machine.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

constexpr Micros kQuietLook = 500 * kMillisecond;
constexpr Micros kQuietFor = 3 * kSecond;
constexpr Micros kQuietMax = 30 * kSecond;
constexpr Micros kShapeKeptFor = 15 * kSecond;
// A learner returns to its configured relay after at most eight minutes (replica::RelayReturn).
constexpr Micros kShapeMax = 600 * kSecond;

struct QueueGauge {
  NodeRole role;  // of the nodes that are certain to have it
  std::string_view name;
};
constexpr QueueGauge kQueueGauges[] = {
    {NodeRole::kVoter, "coppice_logins_waiting"},
    {NodeRole::kVoter, "coppice_read_lease_writes_waiting"},
    {NodeRole::kVoter, "etcd_server_proposals_pending"},
    {NodeRole::kVoter, "etcd_debugging_mvcc_watcher_total"},
    {NodeRole::kProxy, "coppice_proxy_waiting"},
    {NodeRole::kProxy, "coppice_proxy_watchers"},
    {NodeRole::kProxy, "coppice_proxy_subscriptions"},
};

const metrics::Registry& MetricsOf(Machine& machine) {
  return machine.proxy() != nullptr ? machine.proxy()->metrics()
                                    : machine.tier_of_store()->metrics();
}

std::vector<Machine*> Running(World& world) {
  std::vector<Machine*> running;
  for (std::size_t i = 0; i < world.machines(); ++i) {
    Machine& machine = world.machine(i);
    const bool runs = machine.proxy() != nullptr || machine.tier_of_store() != nullptr;
    if (runs && machine.expected()) running.push_back(&machine);
  }
  return running;
}

// A gauge that was renamed would read 0 for ever.
void CheckGaugesExist(Machine& machine) {
  const std::string all = MetricsOf(machine).Render();
  for (const QueueGauge& gauge : kQueueGauges) {
    COPPICE_CHECK(gauge.role != machine.role() || all.find(gauge.name) != std::string::npos,
                  "the gauge of a queue exists");
  }
}

std::size_t ClientBytes(node::StoreTier& tier) {
  std::size_t bytes = tier.runtime().memory().used();
  for (int i = 0; i < tier.io_count(); ++i) bytes -= tier.io(i).requests().share().spare();
  return bytes;
}

std::string Queued(const std::vector<Machine*>& running) {
  for (Machine* const machine : running) {
    for (const QueueGauge& gauge : kQueueGauges) {
      const double value = MetricsOf(*machine).Gauge(gauge.name);
      if (value != 0) return fmt::format("{} of {} is {}", gauge.name, machine->name(), value);
    }
    node::StoreTier* const tier = machine->tier_of_store();
    if (tier != nullptr && tier->catch_up().busy()) return machine->name() + " fetches a snapshot";
    const std::size_t bytes =
        tier != nullptr ? ClientBytes(*tier) : machine->proxy()->runtime().memory().used();
    if (bytes != 0) return fmt::format("{} holds {} bytes for clients", machine->name(), bytes);
    process::Runtime& runtime = tier != nullptr ? tier->runtime() : machine->proxy()->runtime();
    if (runtime.watch_bytes().used() != 0) return machine->name() + " holds memory for watches";
  }
  return {};
}

Machine* UpstreamOf(Machine& machine, const std::vector<Machine*>& running) {
  if (machine.learner() == nullptr) return nullptr;
  const NodeId id = machine.learner()->tail().sink().upstream_id();
  const auto found = std::ranges::find_if(running, [id](Machine* each) {
    return each->tier_of_store() != nullptr && each->tier_of_store()->facts().node == id;
  });
  return found == running.end() ? nullptr : *found;
}

bool IsBelow(Machine& machine, Machine& above, const std::vector<Machine*>& running) {
  Machine* at = &machine;
  for (std::size_t hops = 0; hops < running.size() && at != nullptr && at != &above; ++hops) {
    at = UpstreamOf(*at, running);
  }
  return at == &above;
}

// Whether a fresh start would put `learner`, whose flags name the voters, below `follower` instead.
bool WouldPrefer(World& world, Machine& learner, Machine& follower) {
  const Plan& plan = world.plan();
  const std::vector<Machine*> running = Running(world);
  Machine& upstream = *UpstreamOf(learner, running);
  const auto region = [&plan](const Machine& each) { return plan.regions.Of(each.host()); };
  if (plan.regions.zones) {
    return region(follower) == region(learner) && region(upstream) != region(learner);
  }
  // Without zones, a learner does not move to a node that is farther away.
  if (plan.regions.count > 1) return false;
  const auto fed = std::ranges::count_if(
      running, [&](Machine* each) { return UpstreamOf(*each, running) == &follower; });
  return fed < plan.relay_fan_out &&
         (upstream.voter() == nullptr || upstream.tier_of_store()->facts().is_leader);
}

std::string Misplaced(World& world, const std::vector<Machine*>& running) {
  const Plan& plan = world.plan();
  for (Machine* const learner : running) {
    if (learner->learner() == nullptr) continue;
    Machine* const upstream = UpstreamOf(*learner, running);
    if (learner->learner()->tail().sink().upstream_address().empty()) {
      return learner->name() + " has no upstream";
    }
    if (upstream == nullptr) continue;  // a voter whose damage has not shown yet
    const std::string follows = fmt::format("{} follows {}", learner->name(), upstream->name());
    const int relay = plan.learner_parents[static_cast<std::size_t>(learner->host() - plan.voters)];
    if (relay >= 0) {
      Machine& named = world.machine(static_cast<std::size_t>(plan.voters) + relay);
      if (plan.regions.zones || upstream == &named || IsBelow(named, *learner, running)) continue;
      return follows + ", and not the relay in its flags";
    }
    for (Machine* const other : running) {
      if (other->voter() == nullptr || other->tier_of_store()->facts().is_leader) continue;
      if (WouldPrefer(world, *learner, *other)) return follows + ", and not " + other->name();
    }
  }
  return {};
}

// What must stop changing, by node.
std::map<std::string, std::string> Places(const std::vector<Machine*>& running, bool upstreams) {
  std::map<std::string, std::string> places;
  for (Machine* const machine : running) {
    std::string& place = places[machine->name()];
    if (voter::Voter* const voter = machine->voter()) {
      place = fmt::format("term {}", voter->driver().status().term.value());
    } else if (machine->learner() != nullptr && upstreams) {
      place = machine->learner()->tail().sink().upstream_address();
    }
  }
  return places;
}

}  // namespace

void AwaitQuiet(World& world) {
  const bool shape = world.plan().awaits_shape;
  if (shape) std::ranges::for_each(Running(world), [](Machine* each) { CheckGaugesExist(*each); });
  const Time began = world.scheduler().now();
  Time changed_at = began;
  std::map<std::string, std::string> places = Places(Running(world), shape);
  std::string change;
  bool drained = false;
  while (!world.failed()) {
    world.RunUntil(world.scheduler().now() + kQuietLook);
    const Time now = world.scheduler().now();
    const std::vector<Machine*> running = Running(world);
    for (const auto& [name, place] : Places(running, shape)) {
      if (std::exchange(places[name], place) == place) continue;
      changed_at = now;
      change = fmt::format("{} still moves, last to {}", name, place);
    }
    // The nodes' own work, such as an expiry, may pass through a queue at any later time.
    const std::string queued = drained ? "" : Queued(running);
    drained = queued.empty();
    std::string why = queued;
    if (why.empty() && shape) why = Misplaced(world, running);
    if (why.empty() && now - changed_at >= (shape ? kShapeKeptFor : kQuietFor)) {
      return world.coverage().Add(shape ? "trees-back-in-shape" : "runs-that-became-quiet");
    }
    if (now - began < (shape && drained ? kShapeMax : kQuietMax)) continue;
    world.Violated("P2", fmt::format("{} s after the clients have left: {}",
                                     (now - began) / kSecond, why.empty() ? change : why));
  }
}

}  // namespace coppice::sim
