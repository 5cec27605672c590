#include "test/sim/lasting.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/log.h"
#include "test/sim/machine.h"
#include "test/sim/world.h"

namespace coppice::sim {
namespace {

constexpr std::uint64_t kStreamLasting = 0x1a5700;
constexpr Micros kLastingTick = 100 * kMillisecond;
constexpr int kLastingTicksMin = 130;
constexpr int kLateRevocationTick = 50;

// Coverage lines, by Lasting::Fault.
constexpr std::string_view kLastingFaults[] = {
    "left-dead",
    "left-powered-off",
    "left-hung",
    "left-cut-off",
    "left-deaf",
    "left-mute",
    "left-partly-cut",
    "left-with-slow-links",
    "left-stuttering",
    "left-with-a-slow-disk",
    "left-with-a-full-log",
    "left-with-a-full-store",
};

void Recover(Machine& machine) {
  machine.work_times = {};
  machine.disk().SetFreeBytesMax(UINT64_MAX);
}

}  // namespace

Lasting::Lasting(World& world, ClientWorld& plain, ClientWorld& confined)
    : world_(world),
      patient_world_{plain, confined, world.coverage(),
                     [this](std::string property, const std::string& what) {
                       world_.Violated(std::move(property), what + "\n  " + Describe());
                     }},
      rng_(world.plan().seed, kStreamLasting) {
  static_assert(std::size(kLastingFaults) == static_cast<std::size_t>(Fault::kCount));
}

void Lasting::SlowDown() {
  const LastingPlan& plan = world_.plan().lasting;
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    Machine& machine = world_.machine(i);
    if (plan.AppliesSlowly(machine.host())) machine.work_times.apply = plan.apply_time;
  }
}

// The stores here are far smaller than the fixed reserves and the log's preallocation. So the disk
// has those on top, and the store and the backlog fill the rest.
void Lasting::Turned(Machine& machine) {
  const LastingPlan& plan = world_.plan().lasting;
  if (plan.disk_stores == 0 || machine.work_times.apply == 0) return;
  // The batches that an installation cancels take no time.
  const bool installs = machine.tier_of_store()->catch_up().fetched() != nullptr;
  machine.work_times.apply = installs ? 1 : plan.apply_time;
  node::ReplicaCore& core = machine.tier_of_store()->core();
  const std::uint64_t space =
      node::LagVerdict::kDiskReserveBytes + (plan.disk_stores - 1) * core.store().HistoryBytes();
  machine.disk().SetFreeBytesMax(space - std::min(space, core.applier().overflow_bytes()));
}

void Lasting::Run() {
  ChooseCore();
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    const auto endpoint = static_cast<int>(i);
    if (std::ranges::count(healthy_, endpoint) + std::ranges::count(slow_, endpoint) == 0) {
      Strike(world_.machine(i));
    }
  }
  COPPICE_LOG(kInfo, "the lasting phase begins: {}", Describe());
  StartClients();
  const auto idle = [](const auto& patient) { return patient->idle(); };
  for (int tick = 0; !world_.failed(); ++tick) {
    if (tick == kLateRevocationTick && world_.plan().lasting.revokes_late) RevokeLate();
    if (tick >= kLastingTicksMin) {
      for (const auto& patient : patients_) patient->Stop();
      if (std::ranges::all_of(patients_, idle)) break;
    }
    for (const Outsider& outsider : outsiders_) Maintain(outsider, tick);
    world_.RunUntil(world_.scheduler().now() + kLastingTick);
  }
  End();
}

void Lasting::ChooseCore() {
  const Plan& plan = world_.plan();
  ChooseVoters();
  // A learner may know no upstream but the one in its flags, so those above it belong to the core.
  const auto add_learner = [&](int learner) {
    for (; learner >= 0; learner = plan.learner_parents[static_cast<std::size_t>(learner)]) {
      const int endpoint = plan.voters + learner;
      std::vector<int>& part = plan.lasting.AppliesSlowly(endpoint) ? slow_ : healthy_;
      if (std::ranges::count(part, endpoint) == 0) part.push_back(endpoint);
    }
  };
  if (plan.learners > 0) add_learner(static_cast<int>(rng_.Between(0, plan.learners - 1)));
  if (plan.lasting.slow_learner >= 0) add_learner(plan.lasting.slow_learner - plan.voters);
  healthy_.push_back(plan.voters + plan.learners +
                     static_cast<int>(rng_.Between(0, plan.proxies - 1)));
}

// Usually a bare quorum, so that every commit needs the slow voter.
void Lasting::ChooseVoters() {
  const Plan& plan = world_.plan();
  std::vector<int> others;
  for (int i = 0; i < plan.voters; ++i) {
    const Machine& machine = world_.machine(static_cast<std::size_t>(i));
    if (!machine.expected() || machine.rejoining) continue;
    (plan.lasting.AppliesSlowly(i) ? slow_ : others).push_back(i);
  }
  const std::size_t quorum = static_cast<std::size_t>(plan.voters) / 2 + 1;
  const std::size_t size = quorum + (rng_.Chance(0.8) ? 0 : 1);
  // Some voter must be fit to lead.
  if (others.empty() && slow_.size() > 1) {
    Recover(world_.machine(static_cast<std::size_t>(slow_.back())));
    others.push_back(slow_.back());
    slow_.pop_back();
  }
  while (!others.empty() && (healthy_.empty() || healthy_.size() + slow_.size() < size)) {
    healthy_.push_back(AnyOf(others));
    std::erase(others, healthy_.back());
  }
  if (slow_.size() > 1) world_.coverage().Add("cores-with-two-slow-voters");
  if (!slow_.empty() && healthy_.size() < quorum) {
    world_.coverage().Add("quorums-that-need-a-slow-voter");
  }
}

void Lasting::Strike(Machine& machine) {
  if (!machine.expected() || rng_.Chance(0.1)) return;
  // Only runs with full disks excuse a node that cannot start on one.
  const Fault end = machine.role() == NodeRole::kProxy        ? Fault::kSlowDisk
                    : world_.plan().Has(FaultKind::kDiskFull) ? Fault::kCount
                                                              : Fault::kFullLog;
  const std::uint64_t drawn = rng_.Below(static_cast<std::uint64_t>(end));
  world_.coverage().Add(kLastingFaults[drawn]);
  const Outsider& outsider = outsiders_.emplace_back(
      Outsider{&machine, static_cast<Fault>(drawn),
               machine.disk().memory().UsedBytes() + rng_.Below(16U << 10)});
  if (outsider.fault == Fault::kDead || outsider.fault == Fault::kPoweredOff) {
    machine.held_down = true;
    if (machine.up()) world_.Kill(machine, outsider.fault == Fault::kPoweredOff, rng_);
  }
  Cut(outsider);
}

void Lasting::Cut(const Outsider& outsider) {
  Network& network = world_.network();
  const HostId host = outsider.machine->host();
  const Fault fault = outsider.fault;
  const Micros latency = rng_.Between(100 * kMillisecond, 500 * kMillisecond);
  // A leader that reaches a quorum stays, and Raft gives a voter that it does not reach no way
  // around it. So a voter loses all of the core's voters, or none.
  const bool loses_voters = rng_.Chance(0.5);
  const auto is_lost = [&](int other) {
    const bool core = std::ranges::count(healthy_, other) + std::ranges::count(slow_, other) > 0;
    const bool voters = std::max<int>(host, other) < world_.plan().voters;
    return core && voters ? loses_voters : rng_.Chance(0.5);
  };
  for (HostId other = 0; other < static_cast<HostId>(world_.machines()); ++other) {
    if (other == host) continue;
    const bool both = fault == Fault::kCutOff || (fault == Fault::kPartlyCut && is_lost(other));
    if (both || fault == Fault::kDeaf) network.SetCut(other, host, true);
    if (both || fault == Fault::kMute) network.SetCut(host, other, true);
    if (fault != Fault::kSlowLinks) continue;
    for (Network::Way* way : {&network.way(host, other), &network.way(other, host)}) {
      way->slows = 1;
      way->slow_latency = latency;
    }
  }
}

// On every tick, because a process may restart, and the end of an earlier fault may repair a disk.
void Lasting::Maintain(const Outsider& outsider, int tick) {
  Machine& machine = *outsider.machine;
  switch (outsider.fault) {
    case Fault::kHung:
      return machine.Pause(2 * kLastingTick);
    case Fault::kStutters:
      return machine.Pause(tick % 3 == 0 ? 3 * kLastingTick * 9 / 10 : 0);
    case Fault::kSlowDisk:
      return machine.disk().SetSyncTime(100 * kMillisecond, 400 * kMillisecond);
    case Fault::kFullLog:
      return machine.disk().memory().SetCapacity(outsider.capacity);
    case Fault::kFullStore:
      return machine.SetStoreFailure(
          MakeStatus(StatusCode::kResourceExhausted, "No space left on device"));
    default:
      return;
  }
}

void Lasting::StartClients() {
  const LastingPlan& plan = world_.plan().lasting;
  std::vector<int> served;  // a voter, a learner if there is a healthy one, and the proxy
  for (const int endpoint : healthy_) {
    const auto role = [&](int each) {
      return world_.machine(static_cast<std::size_t>(each)).role();
    };
    if (served.empty() || role(served.back()) != role(endpoint)) served.push_back(endpoint);
  }
  for (const int endpoint : served) AddPatient(endpoint, endpoint).Start();
  for (const int endpoint : slow_) AddPatient(endpoint, healthy_.front()).Start();
  if (plan.crowd == 0 || !world_.plan().auth.on) return;
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    world_.machine(i).work_times.password = plan.password_time;
  }
  crowd_ = std::make_unique<Crowd>(patient_world_, AnyOf(served), plan.crowd);
}

void Lasting::RevokeLate() {
  const int paused = AnyOf(healthy_);
  const int other = paused == healthy_.front() ? healthy_.back() : healthy_.front();
  const Micros time = kSecond + 20 * OneWay();
  AddPatient(other, other).RevokeLate(paused, time, [this, paused, time] {
    world_.machine(static_cast<std::size_t>(paused)).Pause(time);
    patient_world_.paused += time;
  });
}

Patient& Lasting::AddPatient(int endpoint, int healthy) {
  const Patient::Options options{
      .seed = world_.plan().seed,
      .number = static_cast<int>(patients_.size()),
      .endpoint = endpoint,
      .healthy = healthy,
      .update_period = std::clamp(OneWay() / 2, 5 * kMillisecond, 50 * kMillisecond)};
  return *patients_.emplace_back(std::make_unique<Patient>(patient_world_, options));
}

void Lasting::End() {
  crowd_.reset();
  patients_.clear();
  for (std::size_t i = 0; i < world_.machines(); ++i) {
    world_.machine(i).held_down = false;
    Recover(world_.machine(i));
  }
}

int Lasting::AnyOf(const std::vector<int>& endpoints) {
  return endpoints[rng_.Below(endpoints.size())];
}

Micros Lasting::OneWay() const {
  const Plan& plan = world_.plan();
  return plan.latency + plan.jitter + plan.regions.Widest() / 2;
}

std::string Lasting::Describe() const {
  const auto name = [&](int each) { return world_.machine(static_cast<std::size_t>(each)).name(); };
  std::string text = "the core is";
  for (const int endpoint : healthy_) text += " " + name(endpoint);
  for (const int endpoint : slow_) text += fmt::format(" {} (slow)", name(endpoint));
  for (const Outsider& outsider : outsiders_) {
    text += fmt::format("; {} {}", outsider.machine->name(),
                        kLastingFaults[static_cast<std::size_t>(outsider.fault)]);
  }
  return text;
}

}  // namespace coppice::sim
