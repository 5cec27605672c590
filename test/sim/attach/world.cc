#include "test/sim/attach/world.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/coding.h"
#include "coppice.pb.h"
#include "etcd/rpc.pb.h"
#include "test/sim/attach/clients.h"
#include "test/sim/attach/etcd_ports.h"
#include "test/sim/attach/plan.h"
#include "test/sim/attach/rival.h"
#include "test/sim/attach/tenant.h"
#include "test/sim/client.h"
#include "test/sim/committed_log.h"
#include "test/sim/machine.h"
#include "test/sim/safety.h"
#include "test/sim/trace_file.h"

namespace coppice::sim {
namespace {

using mvcc::AttachMode;
using Step = AttachStep;

constexpr Micros kAttachFaultsFor = 14 * kSecond;
constexpr Micros kAttachLook = 100 * kMillisecond;

class AttachWorld {
 public:
  AttachWorld(const Plan& plan, const RunOptions& options)
      : plan_(plan), trace_file_(fabric_, options.trace_file) {
    Machine::Names names;
    for (int i = 1; i <= plan_.voters; ++i) names.voters.push_back(fmt::format("v{}", i));
    for (const std::string& name : names.voters) Add(NodeRole::kVoter, name, names);
    for (const int parent : plan_.learner_parents) {
      names.upstream = parent < 0 ? std::string() : fmt::format("l{}", parent + 1);
      Add(NodeRole::kLearner, fmt::format("l{}", std::ssize(machines_) - plan_.voters + 1), names);
    }
    names.upstream.clear();
    Add(NodeRole::kProxy, "p1", names);
    std::vector<SimClient::Address> addresses;
    for (const auto& machine : machines_) addresses.push_back({machine->host(), kClientPort});
    client_ = std::make_unique<SimClient>(fabric_, SimClient::Options{.host = network_.AddHost()},
                                          endpoints_, addresses);
    clients_ = std::make_unique<AttachClients>(fabric_, *client_, etcd_, history_);
    if (attach_.rival) Attach(rival_.emplace(fabric_, plan_, etcd_, history_).machine());
    if (attach_.auth) {
      tenant_.emplace(fabric_, *clients_, etcd_, history_,
                      attach_.calm ? 4 * kSecond + 40 * attach_.slowness : kNever);
    }
    etcd_.skews_hashes = attach_.bumped;
    network_.SetDelays(plan_.jitter, [this](HostId, HostId) { return plan_.latency; });
    ports_.on_call = [this](const attach::Call& call) { Called(call); };
  }

  RunResult Run() {
    if (attach_.disguised) etcd_.PutCanary();
    clients_->WriteDirectly(attach_.history);
    for (const auto& machine : machines_) StartLater(*machine, rng_.Between(0, kAttachLook));
    clients_->Start(rng_.Between(10, 40) * kMillisecond);
    ports_.trouble.delay_max = rng_.Chance(0.5) ? 500 : 10 * kMillisecond;
    if (tenant_) clients_->Every(kAttachLook, [this] { tenant_->Request(); });
    if (rival_) {
      StartLater(rival_->machine(), 0);
      rival_->clients().StopDirectWrites();
      rival_->clients().Start(40 * kMillisecond);
    }
    attach_.calm ? RunCalm() : RunFaults();
    Finish();
    RunResult result;
    result.violations = violations_;
    result.succeeded = clients_->succeeded();
    result.events = scheduler_.events();
    result.trace_hash = trace_.hash();
    result.valid = attach_.restores || result.succeeded >= 100;
    result.coverage = coverage_;
    result.plan = fmt::format(
        "{} voters, {} learners, {} members of etcd; election {} ms, latency {} us; {}{}{}",
        plan_.voters, plan_.learners, attach_.members, plan_.election_timeout / kMillisecond,
        plan_.latency, attach_.calm ? "no faults" : kStepLines[static_cast<int>(attach_.target)],
        attach_.aborts ? ", aborts" : "", attach_.restores ? ", a restore" : "");
    result.plan += fmt::format("{}{}{}, slowness {} ms", attach_.auth ? ", auth" : "",
                               attach_.rival ? ", a rival" : "", attach_.races ? " that races" : "",
                               attach_.slowness / kMillisecond);
    return result;
  }

 private:
  Time now() const { return scheduler_.now(); }

  void Add(NodeRole role, const std::string& name, const Machine::Names& names) {
    const HostId host = fabric_.names[name] = network_.AddHost();
    Machine::Hooks hooks;
    hooks.after_turn = [this](Machine& machine) { Turned(machine); };
    hooks.ending = [this](Machine& machine) { safety_.Restarted(machine.name()); };
    hooks.ended = [this](Machine& node) { history_.Violated("Start", node.name() + " ended"); };
    hooks.refused = [this](Machine& machine, const Status& status) {
      if (status.code() == StatusCode::kUnavailable) return StartLater(machine, kAttachLook);
      history_.Violated("Start", machine.name() + ": " + status.ToString());
    };
    machines_.push_back(std::make_unique<Machine>(fabric_, plan_, role, name, host, names, hooks));
    endpoints_.push_back({name, role});
    Attach(*machines_.back());
  }

  void Attach(Machine& machine) {
    attach::Options& options = machine.attach_options;
    for (std::size_t i = 1; i <= attach_.members; ++i) {
      options.endpoints.push_back(fmt::format("http://etcd{}:2379", i));
    }
    if (attach_.auth) {
      options.user = "root";
      options.password = kFirstPassword;
    }
    options.limits = attach_.limits;
    options.connect = [this, &machine](io::Loop& loop, std::size_t member,
                                       attach::Link::Sink sink) {
      return ports_.Connect(machine.process()->SlotOf(loop), member, std::move(sink));
    };
  }

  void StartLater(Machine& machine, Micros pause) {
    scheduler_.After(pause, [&machine] {
      if (!machine.up()) machine.Start();
    });
  }

  // The voter that led in the highest term; negative before the first election.
  int Leader() const {
    for (int i = 0; i < plan_.voters; ++i) {
      if (machines_[static_cast<std::size_t>(i)]->name() == safety_.leader()) return i;
    }
    return -1;
  }

  // --- The course of a run.

  void RunFor(Micros time) {
    for (const Time until = now() + time; now() < until && violations_.empty();) {
      const Time look = std::min(until, now() + kAttachLook);
      while (scheduler_.RunNext(look)) {
      }
    }
  }

  // Runs until `missing` returns an empty string.
  void Await(std::string_view what, const std::function<std::string()>& missing) {
    const Time deadline = now() + plan_.settle_max;
    while (violations_.empty()) {
      const std::string why = missing();
      if (why.empty()) return;
      if (now() >= deadline) history_.Violated("Liveness", fmt::format("{}: {}", what, why));
      RunFor(kAttachLook);
    }
  }

  void AwaitServed(AttachClients& clients, std::string_view who) {
    Await(who, [&, since = now()] {
      return history_.taken_over() || clients.ServedSince(since) ? "" : "it does not serve";
    });
  }

  void RunCalm() {
    Await("the first load", [this] { return Unready(AttachMode::kFollowing); });
    AwaitServed(*clients_, "the cluster");
    ports_.trouble.synced = true;
    RunFor(kSecond);
    clients_->ExpectSuccess();
    if (attach_.slowness > 0) {
      clients_->patient = true;
      // A learner allows 5 s between rounds. Two compactions and a new upstream can take ten calls.
      clients_->may_require_leader = attach_.slowness <= 250 * kMillisecond;
      coverage_.Add("slow-etcd-endured");
    }
    ports_.trouble.slowness = attach_.slowness;
    for (int i = 0; i < (tenant_ || attach_.slowness > 0 ? 8 : 2); ++i, RunFor(kSecond)) {
      if (tenant_) tenant_->Administer(/*may_change_password=*/false);
    }
    ports_.trouble.slowness /= 2;  // so that fencing stays within its limit
  }

  void RunFaults() {
    clients_->Every(2 * kSecond, [this] {
      if (now() >= heals_at_) return;
      ports_.trouble.slowness = rng_.Chance(0.5) ? attach_.slowness : 0;
      if (tenant_) tenant_->Administer(/*may_change_password=*/true);
      if (rng_.Chance(0.2)) etcd_.EndLogins();
    });
    heals_at_ = now() + kAttachFaultsFor;
    ports_.trouble.slow_renewals = rng_.Chance(0.3) ? 0.5 : 0;
    scheduler_.After(attach_.fault_pause, [this] { Fault(); });
    RunFor(attach_.cutover_after);
    if (attach_.restores) {
      const AttachMode wanted = attach_.disguised ? AttachMode::kFollowing : AttachMode::kLoading;
      Await("a copy", [&] { return history_.mode() < wanted ? "none" : ""; });
      etcd_.Restore(attach_.disguised);
      ports_.Reset(true);
      clients_->WriteDirectly(rng_.Between(0, 2 * history_.model().revision()));
    }
    clients_->StopDirectWrites();
    for (; now() < heals_at_ && violations_.empty(); RunFor(rng_.Between(1, 15) * kAttachLook)) {
      Operate(false);
      if (attach_.races) rival_->CutOver();
    }
    ports_.trouble = {.delay_max = ports_.trouble.delay_max};
  }

  // Blows end by themselves, so this waits for the cluster to recover.
  void Finish() {
    const AttachMode end = attach_.restores ? AttachMode::kDiverged : AttachMode::kOwn;
    if ((attach_.aborts || rival_) && history_.mode() != end) {
      Await("after an abort", [this] {
        const bool over = history_.taken_over() || !etcd_.alarmed();
        return over && history_.mode() != AttachMode::kFencing ? "" : "etcd is fenced";
      });
    }
    clients_->StopDirectWrites();
    if (rival_) AwaitServed(rival_->clients(), "the rival");
    if (rival_ && !history_.taken_over() && history_.state(0).attempts > 0)
      coverage_.Add("rivals-resumed");
    Await("the end", [this, end] {
      if (history_.mode() != end) Operate(false);
      return RivalWon() ? "" : Unready(end);
    });
    if (rival_) {
      coverage_.Add(RivalWon() ? "rivals-took-over" : "rivals-stopped");
      RunFor(3 * kSecond);
      rival_->clients().Stop();
      if (RivalWon()) return;
    }
    coverage_.Add(attach_.restores ? "restores-detected" : "cutovers-completed");
    RunFor(attach_.restores ? kSecond : 2 * kSecond);
    clients_->Stop();
    Await("the clients", [this] { return clients_->Unsettled(); });
    if (attach_.restores) {
      if (etcd_.alarmed()) history_.Violated("diverged", "a restored etcd was fenced");
      return;
    }
    for (std::size_t i = 0; i < endpoints_.size(); ++i) Probe(static_cast<int>(i));
    Await("settling", [this] {
      if (probes_ < endpoints_.size()) return std::string("a node takes no write");
      if (!history_.model().leases().empty()) return std::string("a lease does not expire");
      return clients_->Unsettled() + Behind();
    });
    CompareHashes();
  }

  bool RivalWon() const { return history_.mode(TrueHistory::kRival) == AttachMode::kOwn; }

  void Operate(bool abort) {
    if (history_.mode() == AttachMode::kOwn || Leader() < 0) return;
    coppice::AttachCutoverRequest request;
    request.set_force(plan_.voters < 3);
    request.set_abort(abort);
    cutting_over_ = true;
    const int endpoint = abort ? Leader() : static_cast<int>(rng_.Below(endpoints_.size()));
    clients_->Ask(endpoint, api::Method::kAttachCutover, request.SerializeAsString(),
                  [this](const Status& status, std::string_view response) {
                    coppice::AttachStatusResponse answer;
                    answer.ParseFromString(std::string(response));
                    told_ = fmt::format("{} {} {} {}", status.ToString(), answer.problem(),
                                        answer.activity(), answer.cutover_error());
                  });
  }

  void Probe(int endpoint) {
    etcdserverpb::PutRequest put;
    put.set_key("probe");
    put.set_value(std::to_string(now() * 100 + endpoint));
    clients_->Ask(endpoint, api::Method::kPut, put.SerializeAsString(),
                  [this, endpoint](const Status& status, std::string_view /*response*/) {
                    if (status.ok()) return static_cast<void>(++probes_);
                    scheduler_.After(kAttachLook, [this, endpoint] { Probe(endpoint); });
                  });
  }

  // Names a node that is not in `mode` yet.
  std::string Unready(AttachMode mode) {
    for (const auto& machine : machines_) {
      if (machine->role() == NodeRole::kProxy && machine->up()) continue;
      node::StoreTier* const tier = machine->tier_of_store();
      if (tier == nullptr) return machine->name() + " does not run";
      AttachMode has{};
      tier->core().store().Visit([&has](const auto& view) { has = mvcc::ModeOf(view.attachment); });
      if (has == mode && (mode == AttachMode::kDiverged || tier->facts().condition.ready()))
        continue;
      return fmt::format("{} is not ready, in mode {}; the operator heard: {}", machine->name(),
                         static_cast<int>(has), told_);
    }
    return "";
  }

  std::string Behind() {
    for (const auto& machine : machines_) {
      node::StoreTier* const tier = machine->tier_of_store();
      if (tier != nullptr && tier->core().applied() < safety_.highest_commit()) {
        return machine->name() + " is behind";
      }
    }
    return "";
  }

  void CompareHashes() {
    if (!violations_.empty()) return;
    const auto hash_of = [](const mvcc::Store& store) {
      mvcc::HistoryHash hash;
      store.HashKv({}, nullptr, hash);
      if (hash.compact_revision == 1) hash.compact_revision = 0;  // no read can reveal that one
      return fmt::format("{:08x} of {}..{}", hash.hash, hash.compact_revision, hash.revision);
    };
    const std::string expected = hash_of(history_.store());
    for (const auto& machine : machines_) {
      node::StoreTier* const tier = machine->tier_of_store();
      const std::string found = tier == nullptr ? expected : hash_of(tier->core().store());
      if (found == expected) continue;
      history_.Violated("U4", fmt::format("{} has {}, not {}", machine->name(), found, expected));
    }
  }

  // --- Steps, as the log and etcd show them.

  void Turned(Machine& machine) {
    if (machine.SeesAnotherHistory()) history_.Violated("H1-false-alarm", machine.name());
    voter::Voter* const voter = machine.voter();
    if (voter == nullptr) return;
    safety_.Observe(machine.name(), *voter);
    log_.Take(*voter, now());
    if (deposed_ != nullptr && deposed_ != &machine &&
        voter->driver().status().role == raft::Role::kCandidate) {
      coverage_.Add("leaders-deposed-unawares");
      Cut(*std::exchange(deposed_, nullptr), Blow::kCutFromPeers, 2 * plan_.election_timeout);
    }
    while (taken_ < log_.entries().size()) {
      const AttachMode before = history_.mode();
      history_.Committed(log_.entries()[taken_++]);
      const AttachMode mode = history_.mode();
      if (mode == AttachMode::kLoading) At(Step::kStaging);
      if (mode == before) continue;
      if (mode == AttachMode::kFencing) At(Step::kFencing);
      if (mode == AttachMode::kOwn) At(Step::kOwn);
      if (mode != AttachMode::kFollowing) continue;
      At(before == AttachMode::kFencing ? Step::kAborted : Step::kLoaded);
    }
  }

  void Called(const attach::Call& call) {
    using enum api::Method;
    if (call.method == kSnapshot) At(cutting_over_ ? Step::kComparison : Step::kDownload);
    if (call.method == kLeaseLeases) At(Step::kLeaseList);
    if (call.method == kLeaseTimeToLive) At(Step::kLeaseTtl);
    if (call.method == kHashKv) coverage_.Add("etcd-hashes-requested");
    if (call.method == kWatch && VarintFieldOf(BytesFieldOf(call.request, 1), 3) != 0) {
      At(Step::kGap);
    }
    const std::uint64_t action = call.method == kAlarm ? VarintFieldOf(call.request, 1) : 0;
    if (action == etcdserverpb::AlarmRequest::ACTIVATE) At(Step::kAlarm);
    if (action == etcdserverpb::AlarmRequest::DEACTIVATE) At(Step::kDisarm);
  }

  // --- Faults.

  void At(Step step) {
    if (now() >= heals_at_ || Leader() < 0) return;
    if (attach_.aborts && step >= Step::kFencing && step < Step::kOwn && rng_.Chance(0.5)) {
      ports_.trouble.slow_until = now() + kAttachLook;
      Operate(true);
    }
    const double chance = step == attach_.target ? 0.7 : step == Step::kStaging ? 0.01 : 0.08;
    if (now() < spared_until_ || !rng_.Chance(chance)) return;
    // So that a load of many entries can make progress.
    spared_until_ = now() + plan_.election_timeout * (step == Step::kStaging ? 4 : 1);
    coverage_.Add(kStepLines[static_cast<int>(step)]);
    if (plan_.voters >= 3 && rng_.Chance(0.25)) return Depose(Leader());
    const Micros delay =
        rng_.Chance(0.5) ? 0 : rng_.Between(0, 4 * plan_.latency + ports_.trouble.delay_max);
    scheduler_.After(
        delay, [this, leader = Leader()] { Strike(*machines_[static_cast<std::size_t>(leader)]); });
  }

  void Strike(Machine& machine) {
    const auto blow = static_cast<Blow>(rng_.Below(6));
    const Micros time =
        rng_.Between(0, rng_.Chance(0.15) ? 7 * kSecond : 4 * plan_.election_timeout);
    if (trace_.text != nullptr) {
      fmt::print(trace_.text, "{:.6f} fault {} blow {} for {} us\n",
                 static_cast<double>(now()) / kSecond, machine.name(), static_cast<int>(blow),
                 time);
    }
    if (blow == Blow::kPause) return machine.Pause(time);
    if (blow == Blow::kKill || blow == Blow::kPowerLoss) {
      machine.Kill(blow == Blow::kPowerLoss, rng_);
      return StartLater(machine, time);
    }
    Cut(machine, blow, time);
  }

  // The leader hands over, and is cut off before it hears of its successor (Turned). Only so does
  // it still lead when that one completes a cutover.
  void Depose(int leader) {
    const auto next = static_cast<std::size_t>((leader + 1) % plan_.voters);
    if (machines_[next]->voter() == nullptr) return;
    std::string request;
    PutIntField(request, 1, machines_[next]->voter()->tier().facts().node.value());
    deposed_ = machines_[static_cast<std::size_t>(leader)].get();
    clients_->Ask(leader, api::Method::kMoveLeader, request,
                  [this](const Status&, std::string_view) { deposed_ = nullptr; });
  }

  // Clients still reach the machine.
  void Cut(const Machine& machine, Blow blow, Micros time) {
    std::vector<HostId> others;
    if (blow != Blow::kCutFromPeers) others = ports_.hosts();
    for (const auto& other : machines_) {
      if (blow != Blow::kCutFromEtcd && other.get() != &machine) others.push_back(other->host());
    }
    const auto cut = [this, others, host = machine.host()](bool on) {
      for (const HostId other : others) {
        network_.SetCut(host, other, on);
        network_.SetCut(other, host, on);
      }
    };
    cut(true);
    scheduler_.After(time, [cut] { cut(false); });
  }

  void Fault() {
    if (now() >= heals_at_) return;
    scheduler_.After(rng_.Between(0, 2 * attach_.fault_pause), [this] { Fault(); });
    const Micros time = rng_.Between(0, 2 * kSecond);
    switch (rng_.Below(8)) {
      case 0:
        return ports_.Reset(false);
      case 1:
        ports_.trouble.slow_until = now() + time;
        return;
      case 2:
        ports_.trouble.watches_wait_until = now() + time;
        return;
      case 3:
        ports_.trouble.skip_revision = true;
        return;
      case 4:
        return etcd_.Lag(rng_.Below(attach_.members), time);
      case 5:
        return clients_->WriteDirectly(cutting_over_ ? 0 : rng_.Between(10, 100));
      default:
        if (rival_ && rng_.Chance(0.3)) return Strike(rival_->machine());
        return Strike(*machines_[rng_.Below(machines_.size())]);
    }
  }

  const Plan plan_;
  const AttachPlan attach_{plan_.seed};
  Rng rng_{plan_.seed, 0xa77ac2};
  Scheduler scheduler_;
  Trace trace_;
  Coverage coverage_;
  Network network_{scheduler_, trace_, coverage_, plan_.seed};
  Fabric fabric_{scheduler_, network_, trace_, coverage_, plan_.seed, {}};
  TraceFile trace_file_;
  std::vector<Violation> violations_;
  RaftSafety safety_{coverage_, violations_};
  CommittedLog log_{coverage_};
  std::size_t taken_ = 0;  // of its entries, by the history
  TrueHistory history_{fabric_, violations_};
  ModelEtcd etcd_{fabric_, history_, attach_.members};
  EtcdPorts ports_{fabric_, etcd_, history_};
  std::vector<std::unique_ptr<Machine>> machines_;  // voters, learners, the proxy
  std::vector<Endpoint> endpoints_;
  std::unique_ptr<SimClient> client_;
  std::unique_ptr<AttachClients> clients_;
  std::optional<Rival> rival_;
  std::optional<Tenant> tenant_;
  Machine* deposed_ = nullptr;  // is handing over
  Time heals_at_ = 0;
  Time spared_until_ = 0;
  bool cutting_over_ = false;  // the operator has begun
  std::string told_;           // the last answer that the operator got
  std::size_t probes_ = 0;     // endpoints that have taken a write at the end
};

}  // namespace

RunResult RunAttached(Plan plan, const RunOptions& options) {
  AttachPlan(plan.seed).Adjust(plan);
  if (options.voters < 0) plan.voters = std::min(plan.voters, 5);
  if (options.learners < 0) plan.learners = std::min(plan.learners, 2);
  plan.learner_parents.resize(static_cast<std::size_t>(plan.learners));
  return AttachWorld(plan, options).Run();
}

}  // namespace coppice::sim
