#include "test/sim/world.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/methods.h"
#include "common/base/check.h"
#include "test/sim/archive/check_exports.h"
#include "test/sim/policy_coverage.h"
#include "test/sim/quiet.h"

namespace coppice::sim {
namespace {

constexpr Micros kRestartPause = 500 * kMillisecond;
constexpr std::uint64_t kSucceededMin = 100;

// Whether the learner's new upstream is a relay to which its overflow plan leads.
bool OverflowsToRelay(learner::Learner& learner, const Plan& plan) {
  const replica::Registration own = learner.tail().Own();
  const replica::ZonePlan overflow = replica::PlanOverflow(
      learner.tier().core().registry().nodes(), own, static_cast<std::size_t>(plan.relay_fan_out));
  return std::any_of(overflow.upstreams.begin(), overflow.upstreams.end(),
                     [&](const auto& each) { return each.id == own.parent && each.tier > 0; });
}

}  // namespace

World::World(const Plan& plan, const RunOptions& options)
    : plan_(plan),
      options_(options),
      network_(scheduler_, trace_, coverage_, plan.seed),
      fabric_{scheduler_, network_, trace_, coverage_, plan.seed, {}, nullptr, nullptr},
      trace_file_(fabric_, options.trace_file),
      safety_(coverage_, violations_),
      durability_(violations_),
      elections_(plan_, violations_),
      log_(coverage_),
      snapshots_(*this),
      volume_loss_(*this) {
  fabric_.raft_sent = [this](const std::string& from, NodeId to, std::string_view message) {
    durability_.Sent(from, to, message);
    elections_.Sent(message);
    for (const auto& machine : machines_) {
      node::StoreTier* const tier = machine->name() == from ? machine->tier_of_store() : nullptr;
      if (tier != nullptr) CountHandOver(*tier, message, coverage_);
    }
  };
  fabric_.raft_taken = [this](Process& to, NodeId from, std::string_view message) {
    elections_.Took(to, from, message);
    volume_loss_.Took(to.name(), from);
  };
}

World::~World() {
  lasting_.reset();
  patients_.clear();
  faults_.reset();
  lease_faults_.reset();
  stamps_.reset();
  streams_.reset();
  members_.reset();
  workload_.reset();
  clients_.clear();
}

void World::AddMachine(NodeRole role, const std::string& name, Machine::Names names) {
  const HostId host = network_.AddHost();
  fabric_.names[name] = fabric_.names[Machine::SecondName(name)] = host;
  names.zone = plan_.regions.ZoneOf(host);
  Machine::Hooks hooks;
  hooks.after_turn = [this](Machine& machine) { AfterTurn(machine); };
  hooks.ended = [this](Machine& machine) { StartLater(machine, kRestartPause); };
  hooks.refused = [this](Machine& machine, const Status& status) { Refused(machine, status); };
  hooks.ending = [this](Machine& machine) { Ending(machine); };
  machines_.push_back(std::make_unique<Machine>(fabric_, plan_, role, name, host, std::move(names),
                                                std::move(hooks)));
  endpoints_.push_back({name, role});
}

void World::Build() {
  Machine::Names names;
  for (int i = 1; i <= plan_.voters + plan_.spare_voters; ++i) {
    names.neighbors.push_back(fmt::format("v{}", i));
  }
  names.voters.assign(names.neighbors.begin(), names.neighbors.begin() + plan_.voters);
  for (const std::string& name : names.voters) AddMachine(NodeRole::kVoter, name, names);
  names.voters = names.neighbors;  // the others may have to start when the first ones are gone
  for (int i = 0; i < plan_.learners; ++i) {
    const int parent = plan_.learner_parents[static_cast<std::size_t>(i)];
    names.upstream = parent < 0 ? std::string() : fmt::format("l{}", parent + 1);
    AddMachine(NodeRole::kLearner, fmt::format("l{}", i + 1), names);
    machines_.back()->archive_options = archive_.OptionsFor(static_cast<std::size_t>(i));
  }
  names.upstream.clear();
  for (int i = 1; i <= plan_.proxies; ++i) {
    AddMachine(NodeRole::kProxy, fmt::format("p{}", i), names);
  }
  AddClients();
  // Clients do not know them.
  for (int i = 1; i <= plan_.spare_voters; ++i) {
    AddMachine(NodeRole::kVoter, fmt::format("v{}", plan_.voters + i), names);
    machines_.back()->absent = machines_.back()->joins = true;
    endpoints_.pop_back();
  }
  network_.SetDelays(plan_.jitter, [this](HostId a, HostId b) {
    return plan_.latency + plan_.regions.Between(a, b) / 2;
  });
  if (plan_.regions.count > 1) coverage_.Add("runs-in-several-regions");
  if (plan_.regions.zones) coverage_.Add("runs-with-zones");
}

std::unique_ptr<SimClient> World::MakeClient(int index, HostId host, std::uint16_t port) {
  std::vector<SimClient::Address> addresses;
  for (const auto& machine : machines_) addresses.push_back({machine->host(), port});
  SimClient::Options options;
  options.index = index;
  options.host = host;
  options.clock_start = plan_.ClockOf(host).start;
  options.clock_ppm = plan_.ClockOf(host).ppm;
  if (index == plan_.clients) options.token = [this] { return workload_->RootToken(); };
  return std::make_unique<SimClient>(fabric_, options, endpoints_, addresses);
}

void World::AddClients() {
  for (int i = 0; i <= plan_.clients; ++i) {
    clients_.push_back(MakeClient(i, network_.AddHost(), kClientPort));
  }
  streams_ = std::make_unique<Streams>(*this, fabric_, *clients_.back());
  if (!plan_.lasting.on) return;
  const HostId host = network_.AddHost();
  patients_.push_back(MakeClient(plan_.clients + 1, host, kClientPort));
  patients_.push_back(MakeClient(plan_.clients + 2, host, kNamespacePort));
  lasting_ = std::make_unique<Lasting>(*this, *patients_[0], *patients_[1]);
}

RunResult World::Run() {
  Build();
  Rng rng(plan_.seed, 0x57a47);
  for (const auto& machine : machines_) {
    scheduler_.After(rng.Between(0, 200 * kMillisecond), [&machine = *machine] {
      if (!machine.absent) machine.Start();
    });
  }
  WorkloadOptions options = plan_.OptionsOfWorkload();
  options.operations_max = options_.operations_max;
  workload_ = MakeWorkload(options);
  std::vector<ClientWorld*> clients;
  for (int i = 0; i < plan_.clients; ++i) {
    clients.push_back(clients_[static_cast<std::size_t>(i)].get());
  }
  faults_ = std::make_unique<Faults>(*this);
  members_ = std::make_unique<MemberChanger>(*this, *clients_.back());
  lease_faults_ = std::make_unique<ReadLeaseFaults>(*this, fabric_, *clients_.back());
  stamps_ = std::make_unique<StampChecker>(*this, *clients_.back());

  const Time start = scheduler_.now();
  workload_->OnPhase(Phase::kWarmUp);
  workload_->Start(clients);
  stamps_->Start();
  RunUntil(start + plan_.warm_up);
  workload_->OnPhase(Phase::kFaults);
  faults_->Start();
  lease_faults_->Start();
  snapshots_.SetFaults(true);
  members_->Start();
  volume_loss_.Start();
  if (lasting_ != nullptr) lasting_->SlowDown();
  RunUntil(start + plan_.warm_up + plan_.faults_for);
  Heal();
  if (lasting_ != nullptr && !failed()) {
    workload_->OnPhase(Phase::kLasting);
    lasting_->Run();
    Heal();
  }
  workload_->OnPhase(Phase::kHealed);
  RunUntil(scheduler_.now() + plan_.healed_for);
  AwaitReadLeases();
  workload_->OnPhase(Phase::kSettling);
  stamps_->Stop();
  RunResult result;
  if (!failed()) Settle();
  Finish(result);
  return result;
}

void World::RunUntil(Time until) {
  while (scheduler_.now() < until && !failed()) {
    const Time look = std::min(until, scheduler_.now() + kLook);
    while (scheduler_.RunNext(look)) {
    }
  }
}

void World::Heal() {
  archive_.Heal();
  faults_->Stop();
  lease_faults_->Stop();
  snapshots_.SetFaults(false);
  members_->Stop();
  volume_loss_.Stop();
  network_.Heal();
  for (const auto& machine : machines_) {
    machine->disk().memory().ClearFaults();
    machine->disk().memory().SetCapacity(UINT64_MAX);
    machine->disk().SetSyncTime(50, 500);
    machine->disk().DieAt(0);
    machine->SetStoreFailure(OkStatus());
    machine->clock().SetRate(plan_.ClockOf(machine->host()).ppm);
    if (machine->up()) machine->process()->ClockChanged();
    if (!machine->up() && !machine->removed) StartLater(*machine, kRestartPause);
  }
}

void World::CheckNoneCorrupt() {
  for (const auto& machine : machines_) {
    node::StoreTier* const tier = machine->tier_of_store();
    if (tier == nullptr) continue;
    for (const auto& [member, type] : tier->core().store().Alarms()) {
      if (type == mvcc::AlarmType::kCorrupt) {
        return Violated("U4", fmt::format("{:x} was said to be corrupt", member.value()));
      }
    }
  }
}

void World::StartLater(Machine& machine, Micros pause) {
  scheduler_.After(pause, [this, &machine] {
    if (machine.up() || machine.absent || machine.held_down) return;
    machine.Start();
    if (machine.voter() != nullptr) {
      durability_.Started(machine.name(), *machine.voter());
      snapshots_.Started(machine);
    }
    node::StoreTier* const tier = machine.tier_of_store();
    if (tier == nullptr) return;
    if (machine.voter() != nullptr && machine.voter()->recovered().torn_bytes_cut > 0) {
      coverage_.Add("torn-tails");
    }
    const auto was = applied_at_end_.find(machine.name());
    if (was != applied_at_end_.end() && tier->core().applied() < was->second) {
      coverage_.Add("stores-fell-back-to-their-last-flush");
    }
  });
}

void World::Kill(Machine& machine, bool power_loss, Rng& rng) {
  if (machine.voter() != nullptr) durability_.Killing(machine.name(), *machine.voter());
  const auto before =
      power_loss ? machine.disk().memory().Image() : std::map<std::string, std::string>();
  machine.Kill(power_loss, rng);
  if (power_loss && machine.disk().memory().Image() != before) {
    coverage_.Add("power-losses-that-lost-writes");
  }
}

void World::Renew(Machine& machine) {
  durability_.Replaced(machine.name());
  applied_at_end_.erase(machine.name());
  machine.replaces = machine.damaged;
  if (!machine.FileOfData().empty()) machine.Wipe();
  machine.damaged = machine.refused = machine.amnesiac = machine.removed = false;
  machine.absent = machine.joins = true;
}

void World::LoseVolume(Machine& machine) {
  durability_.Replaced(machine.name());
  applied_at_end_.erase(machine.name());
  machine.Wipe();
}

void World::NoteMember(Machine& machine, NodeId id) {
  if (id != NodeId()) machine.member = id;
  const replica::Member* const member = machine.replaces ? log_.members().Find(id) : nullptr;
  if (member == nullptr || member->joining || member->learner) return;
  machine.replaces = false;
  coverage_.Add("voters-replaced");
}

void World::AfterTurn(Machine& machine) {
  streams_->checker().Turned(machine.name());
  if (machine.SeesAnotherHistory() && !failed()) {
    Violated("H1-false-alarm", machine.name() + " sees another history");
  }
  if (machine.tier_of_store() != nullptr) {
    CountLagPolicies(*machine.tier_of_store(), coverage_);
    snapshots_.Turned(machine);
    lease_faults_->Turned(machine);
    if (auto what = machine.served.Turned(machine, plan_); !what.empty()) Violated("S3", what);
  }
  if (voter::Voter* const voter = machine.voter()) {
    if (machine.amnesiac && !failed()) {
      Violated("Amnesia",
               fmt::format("{} takes part again without what it had promised", machine.name()));
    }
    safety_.Observe(machine.name(), *voter);
    log_.Take(*voter, scheduler_.now());
    volume_loss_.Turned(machine);
    if (lasting_ != nullptr) lasting_->Turned(machine);
    NoteMember(machine, voter->tier().facts().node);
    durability_.Turned(machine.name(), *voter);
    elections_.Turned(*machine.process(), *voter);
    if (!voter->tier().facts().alarms.empty()) coverage_.Add("turns-under-an-alarm");
    if (voter->tier().core().applier().overflow_bytes() > 0)
      coverage_.Add("entries-left-in-the-log");
    if (safety_.leader() != term_leader_) {
      term_leader_ = safety_.leader();
      if (plan_.regions.Of(machine.host()) != 0) coverage_.Add("leaders-in-a-far-region");
      for (const auto& other : machines_) {
        node::StoreTier* const tier = other->tier_of_store();
        if (tier != nullptr && tier->core().gate().rounds_out() > 0) {
          coverage_.Add("leader-changes-with-reads-in-flight");
          break;
        }
      }
    }
    return;
  }
  if (learner::Learner* const learner = machine.learner()) {
    std::string& upstream = upstreams_[machine.name()];
    const std::string now = learner->tail().sink().upstream_address();
    if (now == upstream || now.empty()) return;
    if (!upstream.empty()) coverage_.Add("relay-switches");
    if (!plan_.regions.zones && OverflowsToRelay(*learner, plan_)) {
      coverage_.Add("learners-moved-below-a-relay");
    }
    upstream = now;
  }
}

void World::Ending(Machine& machine) {
  if (node::StoreTier* const tier = machine.tier_of_store()) {
    snapshots_.Ending(machine);
    applied_at_end_[machine.name()] = tier->core().applied();
    if (machine.voter() != nullptr) durability_.Ending(machine.name(), tier->core().applied());
  }
  if (machine.voter() != nullptr) {
    safety_.Restarted(machine.name());
    elections_.Ended(machine.name());
    coverage_.Add("logs-cut", machine.voter()->driver().wal().first_index() > Index(1) ? 1 : 0);
    coverage_.Add("silent-leaders-replaced", machine.voter()->driver().status().silent_leaders);
  }
}

void World::Refused(Machine& machine, const Status& status) {
  const bool disk_fault = plan_.Has(FaultKind::kDiskError) || plan_.Has(FaultKind::kDiskFull);
  const bool damage = status.code() == StatusCode::kDataLoss;
  machine.refused = true;
  // No member has its address: it was not added after all, or is removed again.
  if (status.code() == StatusCode::kNotFound) return Renew(machine);
  if (machine.damaged && damage) {
    coverage_.Add("damaged-logs-refused");
    return;
  }
  if (machine.removed && status.code() == StatusCode::kFailedPrecondition) {
    coverage_.Add("removed-voters-refused");
    return;
  }
  if (machine.amnesiac && status.code() == StatusCode::kFailedPrecondition) {
    coverage_.Add("wiped-voters-refused");
    const std::string left = machine.FileOfData();
    // After an I/O error, the voter cannot tell whether a restore wrote this file, and keeps it.
    const bool in_doubt = plan_.Has(FaultKind::kDiskError) && left.ends_with("/joined");
    if (!left.empty() && !in_doubt) {
      Violated("Start", fmt::format("{} was refused and has left {}", machine.name(), left));
    }
    return;
  }
  if (!damage && (disk_fault || status.code() == StatusCode::kUnavailable)) {
    machine.refused = false;
    return StartLater(machine, kRestartPause);
  }
  Violated("Start", fmt::format("{} does not start: {}", machine.name(), MessageOf(status)));
}

void World::Violated(std::string property, std::string what) {
  violations_.push_back({std::move(property), std::move(what)});
}

Aftermath World::Gather() {
  Aftermath out;
  out.token_ttl = plan_.auth.token_ttl;
  out.faultless = plan_.Faultless();
  out.delivery_max = plan_.DeliveryMax();
  out.clocks_jump = plan_.Has(FaultKind::kClockJump);
  for (const auto& client : clients_) {
    const double rate = static_cast<double>(client->clock_ppm()) / 1e6;
    out.client_clock_rate_min = std::min(out.client_clock_rate_min, rate);
  }
  for (const auto& machine : machines_) {
    const double rate = static_cast<double>(plan_.ClockOf(machine->host()).ppm) / 1e6;
    const bool drifts = plan_.Has(FaultKind::kClockRate);
    const double skew = static_cast<double>(plan_.rate_skew) / 1e6;
    out.clock_rate_min = std::min(out.clock_rate_min, drifts ? 1 - skew : rate);
    out.clock_rate_max = std::max(out.clock_rate_max, drifts ? 1 + skew : rate);
    out.starts[machine->name()] = machine->started_at();
    node::StoreTier* const tier = machine->tier_of_store();
    if (tier == nullptr || machine->removed) continue;
    const mvcc::Store& store = tier->core().store();
    StoreState state;
    state.name = machine->name();
    state.role = machine->role();
    state.id = tier->facts().node;
    state.applied = tier->core().applied();
    const mvcc::ReadView& view = store.View(0);
    state.revision = view.revision;
    mvcc::HistoryHash hash;
    store.HashKv({}, nullptr, hash);
    state.hash = hash.hash;
    state.compact_revision = hash.compact_revision;
    for (const mvcc::KeyRange& range : tier->core().read_leases().board()->list()->ranges) {
      state.leased_prefixes.insert(range.begin);
    }
    tier->core().store().Quiesce(0, true);
    out.stores.push_back(std::move(state));
  }
  return out;
}

void World::Finish(RunResult& result) {
  if (violations_.empty()) {
    Aftermath aftermath = Gather();
    aftermath.committed_at = log_.committed_at();
    aftermath.logs.push_back({"the cluster", Index(1), log_.entries()});
    for (const auto& machine : machines_) {
      voter::Voter* const voter = machine->voter();
      if (voter == nullptr) continue;
      VoterLog log;
      log.name = machine->name();
      const Index commit = voter->driver().status().commit;
      log.first = voter->driver().wal().first_index();
      for (Index next = log.first; next <= commit;) {
        std::vector<EntryPtr> part;
        const Status status = voter->driver().wal().Read(next, commit, 1U << 20, part);
        if (!status.ok() || part.empty()) {
          Violated("Log", fmt::format("{}: entry {} cannot be read: {}", log.name, next.value(),
                                      MessageOf(status)));
          break;
        }
        next = part.back()->index() + 1;
        log.entries.insert(log.entries.end(), part.begin(), part.end());
      }
      aftermath.logs.push_back(std::move(log));
    }
    for (Violation& violation : workload_->Check(aftermath)) {
      violations_.push_back(std::move(violation));
    }
  }
  if (!failed()) stamps_->Check();
  if (const Status exports = failed() ? OkStatus() : CheckExports(archive_, log_, coverage_);
      !exports.ok()) {
    Violated("archive", std::string(MessageOf(exports)));
  }
  for (const auto& client : clients_) client->Leave();
  for (const auto& client : patients_) client->Leave();
  AwaitQuiet(*this);
  if (!failed()) volume_loss_.LoseQuorum();
  workload_->Count(coverage_);
  result.succeeded = workload_->Succeeded();
  trace_.Add(0xd19e57, workload_->Digest(), scheduler_.events());
  result.trace_hash = trace_.hash();
  result.events = scheduler_.events();
  result.valid = result.succeeded >= kSucceededMin;
  for (const auto& machine : machines_) {
    Rng rng(plan_.seed, 0xe4d);
    machine->Kill(false, rng);
  }
  result.violations = violations_;
  result.coverage = coverage_;
  result.plan = plan_.ToString();
}

}  // namespace coppice::sim
