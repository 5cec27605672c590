#include "test/sim/replace/world.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "test/sim/client.h"
#include "test/sim/machine.h"
#include "test/sim/replace/archived_states.h"
#include "test/sim/replace/reader.h"
#include "test/sim/replace/writer.h"
#include "test/sim/trace_file.h"

namespace coppice::sim {
namespace {

constexpr Micros kReplacePoll = 50 * kMillisecond;
// ADR 0027's 10 s, and time to reconnect, to catch up and for the clients to notice.
constexpr Micros kFollowWithin = 20 * kSecond;

class ReplaceWorld {
 public:
  ReplaceWorld(const Plan& plan, const RunOptions& options)
      : plan_(plan), auth_(options.auth), trace_file_(fabric_, options.trace_file) {
    Machine::Names names;
    for (int i = 1; i <= plan_.voters; ++i) names.voters.push_back(fmt::format("v{}", i));
    for (const std::string& name : names.voters) Add(NodeRole::kVoter, name, names);
    for (const int parent : plan_.learner_parents) {
      names.upstream = parent < 0 ? std::string() : fmt::format("l{}", parent + 1);
      Add(NodeRole::kLearner, fmt::format("l{}", survivors_.size() + 1), names);
      survivors_.back().archive_options = archive_.OptionsFor(survivors_.size() - 1);
      if (parent >= 0) coverage_.Add("learners-below-relays");
    }
    for (int i = 1; i <= plan_.proxies; ++i) Add(NodeRole::kProxy, fmt::format("p{}", i), names);
    client_.emplace(fabric_, SimClient::Options{.host = network_.AddHost()}, endpoints_,
                    addresses_);
    writer_.emplace(*client_, plan_.voters, histories_);
    for (int i = plan_.voters; i < std::ssize(endpoints_); ++i) {
      readers_.emplace_back(*client_, i, histories_, coverage_, violations_);
    }
    network_.SetDelays(plan_.jitter, [this](HostId, HostId) { return plan_.latency; });
  }

  RunResult Run() {
    for (Machine& machine : survivors_) StartWithin(machine, kSecond);
    BeginHistory(/*fork=*/1);
    Write(rng_.Between(1, 20));
    AwaitFollowers();
    Replace();
    if (rng_.Chance(0.3)) {
      rng_.Chance(0.5) ? AwaitFollowers() : RunFor(rng_.Between(0, 12 * kSecond));
      Replace();
    }
    AwaitFollowers();
    // An outage is no replacement, however long it lasts.
    if (rng_.Chance(0.3)) RestartVoters(rng_.Between(0, 15 * kSecond));
    if (voters_.size() >= 3) Mislead();
    Write(3);
    AwaitFollowers();
    CompareHashes();
    CheckArchive();

    RunResult result;
    result.violations = violations_;
    for (const HistoryReader& reader : readers_) result.succeeded += reader.succeeded();
    result.events = scheduler_.events();
    result.trace_hash = trace_.hash();
    result.coverage = coverage_;
    result.plan = plan_.ToString() + steps_;
    return result;
  }

 private:
  Time now() const { return scheduler_.now(); }

  void Add(NodeRole role, const std::string& name, const Machine::Names& names) {
    const HostId host = fabric_.names[name] = network_.AddHost();
    Machine::Hooks hooks;
    hooks.after_turn = [this](Machine& machine) { Turned(machine); };
    hooks.ending = [](Machine& /*machine*/) {};
    hooks.ended = [this](Machine& machine) { Ended(machine); };
    hooks.refused = [this](Machine& machine, const Status& status) {
      if (status.code() == StatusCode::kUnavailable) return StartWithin(machine, kSecond);
      Violated("Start", machine.name() + ": " + status.ToString());
    };
    (role == NodeRole::kVoter ? voters_ : survivors_)
        .emplace_back(fabric_, plan_, role, name, host, names, hooks);
    endpoints_.push_back({name, role});
    addresses_.push_back({host, kClientPort});
  }

  void Turned(Machine& machine) {
    if (machine.tier_of_store() == nullptr) return;
    // A crashed learner whose last flush predates the fork moves on without discarding it.
    if (machine.learner() != nullptr && followed_ != histories_.newest()) machine.served.Forget();
    if (auto what = machine.served.Turned(machine, plan_); !what.empty()) Violated("S3", what);
  }

  void Ended(Machine& machine) {
    if (!machine.saw_replacement()) return Violated("Start", machine.name() + " exited");
    Note(machine.role() == NodeRole::kProxy ? "proxies-switched" : "learners-switched", &machine);
    if (followed_ == histories_.newest()) {
      Violated("H1-false-alarm", machine.name() + " decided that its cluster was replaced");
    }
    StartWithin(machine, 0);
  }

  void Violated(const char* property, const std::string& what) {
    if (violations_.empty()) violations_.push_back({property, what});
  }

  // Counts a coverage line, and adds it to the description of the run.
  void Note(std::string_view line, const Machine* machine = nullptr) {
    if (!violations_.empty()) return;
    coverage_.Add(line);
    steps_ += fmt::format("\n  {:.3f} {}", static_cast<double>(now()) / kSecond, line);
    if (machine != nullptr) steps_ += ": " + machine->name();
  }

  void StartWithin(Machine& machine, Micros time) {
    scheduler_.After(rng_.Between(0, time), [&machine] {
      if (!machine.up()) machine.Start();
    });
  }

  void RunFor(Micros time) {
    const Time until = now() + time;
    while (violations_.empty() && scheduler_.RunNext(until)) {
    }
  }

  void AwaitWriter() {
    const Time deadline = now() + plan_.settle_max;
    for (; violations_.empty() && !writer_->idle(); RunFor(kReplacePoll)) {
      if (now() < deadline) continue;
      Violated("Liveness", "the voters take no write: " + writer_->last_status().ToString());
    }
  }

  void Write(Revision count) {
    writer_->Write(count);
    AwaitWriter();
  }

  void AwaitFollowers() {
    const Time deadline = std::max(now(), paused_until_) + kFollowWithin;
    const Revision revision = histories_.current().acknowledged;
    const double write_chance = rng_.Chance(0.5) ? 0 : 0.2;
    for (std::size_t i = 0; i < readers_.size(); ++i) {
      for (; violations_.empty(); RunFor(kReplacePoll)) {
        const std::string why = readers_[i].Behind(revision);
        if (why.empty()) break;
        if (now() >= deadline) Violated("H1-follow", survivors_[i].name() + ": " + why);
        if (writer_->idle() && rng_.Chance(write_chance)) writer_->Write(1);
      }
    }
    followed_ = histories_.newest();
  }

  // The hash also covers old versions, which no list shows.
  void CompareHashes() {
    AwaitWriter();
    RunFor(2 * kSecond);
    const auto hash_of = [](Machine& machine) {
      mvcc::HistoryHash hash;
      if (auto* tier = machine.tier_of_store()) tier->core().store().HashKv({}, nullptr, hash);
      return hash.hash;
    };
    for (Machine& machine : survivors_) {
      const auto agrees = [&](Machine& voter) { return hash_of(voter) == hash_of(machine); };
      if (machine.role() == NodeRole::kLearner && std::ranges::none_of(voters_, agrees)) {
        Violated("U4", machine.name() + " has another hash than the voters");
      }
    }
  }

  void CheckArchive() {
    const Status checked = violations_.empty() ? archived_.Check() : OkStatus();
    if (!checked.ok()) Violated("archive", std::string(MessageOf(checked)));
  }

  // --- Faults.

  void BeginHistory(Revision fork, bool forced = false, Revision bump = 0) {
    const bool drawn = auth_ < 0 ? rng_.Chance(0.5) : auth_ != 0;
    // No node leaves a cluster that has authentication for one that has none (ADR 0027).
    const bool auth = drawn || had_auth_;
    had_auth_ = auth;
    histories_.Begin({.began = now(), .auth = auth, .fork = fork, .bump = bump});
    Note(auth ? "histories-with-auth" : "histories-without-auth");
    RunFor(rng_.Between(0, rng_.Chance(0.15) ? 12 * kSecond : kSecond));
    const Micros spread = rng_.Chance(0.2) ? 3 * kSecond : kReplacePoll;
    for (std::size_t i = 0; i < (forced ? 1 : voters_.size()); ++i) StartWithin(voters_[i], spread);
    writer_->Begin();
    RunFor(spread);
    AwaitWriter();
  }

  void RestartVoters(Micros downtime) {
    Note("voters-restarted");
    for (Machine& voter : voters_) voter.Kill(/*power_loss=*/false, rng_);
    RunFor(downtime);
    for (Machine& voter : voters_) StartWithin(voter, 0);
  }

  void Replace() {
    const bool rolls_back = rng_.Chance(0.5);
    std::vector<Machine::Image> images;
    for (Machine& voter : voters_) images.push_back(rolls_back ? voter.Copy() : Machine::Image());
    // These leave too early to see what a rollback loses.
    for (Machine& machine : survivors_) {
      if (rng_.Chance(0.1)) Disturb(machine);
    }
    // After a restart, the lost entries have the very term that follows a rollback.
    if (rng_.Chance(rolls_back ? 0.6 : 0.2)) RestartVoters(0);
    Write(rng_.Between(1, 30));
    RunFor(rng_.Chance(0.2) ? 0 : rng_.Between(0, 3 * kSecond));
    for (Machine& machine : survivors_) {
      rng_.Chance(0.5) ? Disturb(machine) : coverage_.Add("survivors-undisturbed");
    }

    CheckArchive();
    const Revision old_revision = histories_.current().acknowledged;
    const Index old_index = HighestIndex();
    const bool power_loss = rng_.Chance(0.3);
    for (std::size_t i = 0; i < voters_.size(); ++i) {
      voters_[i].Kill(power_loss, rng_);
      voters_[i].Restore(images[i]);
    }
    Note(rolls_back ? "voters-rolled-back" : "voters-recreated");
    if (!heals_.empty() && plan_.seed % 3 == 0) {
      Note("survivors-back-early");
      Heal();
    }
    BeginHistory(rolls_back ? Histories::kForkUnknown : 1);
    Write(rng_.Between(1, 3));
    const auto longer = [&] {
      return HighestIndex() > old_index && histories_.current().acknowledged > old_revision;
    };
    if (rng_.Chance(0.6)) {
      while (violations_.empty() && !longer()) Write(10);
    }
    if (rng_.Chance(0.2)) RestartVoters(0);
    Write(1);
    Note(longer() ? "new-histories-longer" : "new-histories-shorter");
    Heal();
    while (!survivors_.empty() && rng_.Chance(0.3)) CrashSurvivor();
  }

  // Shows the survivors a cluster that they must not follow.
  void Mislead() {
    Write(1);
    RunFor(3 * kSecond);  // they confirm their cluster
    switch (rng_.Below(4)) {
      case 0:
        return RunStray();
      case 1:
        return RunUnformed();
      case 2:
        return ForceAndReturn();
      default:
        return;
    }
  }

  // Runs a voter on an empty disk, as a founder of another cluster, until Heal.
  void Reinstall(Machine& machine, bool alone) {
    machine.Kill(/*power_loss=*/false, rng_);
    heals_.emplace_back([this, &machine, image = machine.Copy()] {
      machine.Kill(/*power_loss=*/false, rng_);
      machine.Restore(image);
      machine.change_flags = nullptr;
    });
    machine.Wipe();
    machine.change_flags = [alone](voter::VoterOptions& options) {
      options.cluster_token = "another";
      if (alone) options.initial_cluster.resize(1);
    };
    machine.Start();
  }

  void RunStray() {
    Note("voters-stray");
    Reinstall(voters_.front(), /*alone=*/true);
    RunFor(3 * kSecond);
    for (Machine& machine : survivors_) {
      if (rng_.Chance(0.3)) continue;
      machine.Kill(/*power_loss=*/false, rng_);
      if (rng_.Chance(0.5)) machine.Wipe();
      StartWithin(machine, kSecond);
    }
    RunFor(5 * kSecond);
    if (rng_.Chance(0.3)) {
      for (std::size_t i = 1; i < voters_.size(); ++i) voters_[i].Kill(/*power_loss=*/false, rng_);
      RunFor(links::kDesertedAfter + 10 * kSecond);
    }
    Heal();
    RestartVoters(0);
  }

  void RunUnformed() {
    Note("voters-unformed");
    for (Machine& voter : voters_) voter.Kill(/*power_loss=*/false, rng_);
    // With one more founder, they would admit each other (ADR 0013).
    for (std::size_t i = 0; 2 * i < voters_.size(); ++i) Reinstall(voters_[i], /*alone=*/false);
    RunFor(kFollowWithin);
    Heal();
    RestartVoters(0);
  }

  // The lost voters return, and elect a leader, while the forced survivor reboots.
  void ForceAndReturn() {
    Note("voters-returning");
    for (Machine& voter : voters_) voter.Kill(/*power_loss=*/false, rng_);
    Machine& forced = voters_.front();
    // The oracle walks over every revision, so the bump is small.
    const Revision bump = rng_.Chance(0.25) ? 0 : rng_.Between(1, 100);
    forced.change_flags = [bump](voter::VoterOptions& options) {
      options.force_new_cluster = true;
      options.bump_revision = bump;
    };
    writer_->UseFirstVoterOnly();
    BeginHistory(Histories::kForkUnknown, /*forced=*/true, bump);
    Write(3);
    AwaitFollowers();
    AwaitWriter();
    for (std::size_t i = 1; i < voters_.size(); ++i) StartWithin(voters_[i], kSecond);
    forced.Kill(/*power_loss=*/false, rng_);
    for (Machine& machine : survivors_) {
      if (machine.role() == NodeRole::kProxy || rng_.Chance(0.5)) continue;
      machine.Kill(/*power_loss=*/rng_.Chance(0.5), rng_);
      StartWithin(machine, kSecond);
    }
    RunFor(kFollowWithin);
    StartWithin(forced, 0);
  }

  void Heal() {
    for (const auto& heal : std::exchange(heals_, {})) heal();
  }

  void CrashSurvivor() {
    RunFor(rng_.Between(0, 12 * kSecond));
    Machine& machine = survivors_[rng_.Below(survivors_.size())];
    Note("survivors-crashed", &machine);
    machine.Kill(/*power_loss=*/rng_.Chance(0.3), rng_);
    StartWithin(machine, kSecond);
    Write(1);
  }

  Index HighestIndex() {
    Index highest;
    for (Machine& voter : voters_) {
      if (auto* tier = voter.tier_of_store()) highest = std::max(highest, tier->core().applied());
    }
    return highest;
  }

  // Keeps a learner or proxy from seeing the new history begin.
  void Disturb(Machine& machine) {
    if (rng_.Chance(0.4)) {
      Note("survivors-down", &machine);
      machine.Kill(/*power_loss=*/rng_.Chance(0.3), rng_);
      heals_.emplace_back([this, &machine] { StartWithin(machine, kSecond); });
    } else if (rng_.Chance(0.5)) {
      Note("survivors-cut-off", &machine);
      CutFromVoters(machine, true);
      heals_.emplace_back([this, &machine] { CutFromVoters(machine, false); });
    } else {
      Note("survivors-paused", &machine);
      const Micros time = rng_.Between(kSecond, 12 * kSecond);
      machine.Pause(time);
      paused_until_ = std::max(paused_until_, now() + time);
    }
  }

  void CutFromVoters(const Machine& machine, bool cut) {
    for (const Machine& voter : voters_) {
      network_.SetCut(machine.host(), voter.host(), cut);
      network_.SetCut(voter.host(), machine.host(), cut);
    }
  }

  const Plan plan_;
  const int auth_;  // RunOptions::auth
  bool had_auth_ = false;
  Rng rng_{plan_.seed, 0x4e91ace};
  Scheduler scheduler_;
  Trace trace_;
  Coverage coverage_;
  Network network_{scheduler_, trace_, coverage_, plan_.seed};
  Fabric fabric_{scheduler_, network_, trace_, coverage_, plan_.seed, {}};
  TraceFile trace_file_;
  std::vector<Violation> violations_;
  std::string steps_;
  Histories histories_;
  Histories::Id followed_ = 0;  // by all survivors
  SimArchive archive_{plan_, coverage_, /*prunes=*/false};
  ArchivedStates archived_{archive_, histories_};
  std::deque<Machine> voters_;
  std::deque<Machine> survivors_;
  std::vector<Endpoint> endpoints_;
  std::vector<SimClient::Address> addresses_;
  std::optional<SimClient> client_;
  std::optional<HistoryWriter> writer_;
  std::deque<HistoryReader> readers_;  // one for each survivor
  std::vector<std::function<void()>> heals_;
  Time paused_until_ = 0;
};

}  // namespace

RunResult RunReplaced(Plan plan, const RunOptions& options) {
  if (options.voters < 0) plan.voters = std::min(plan.voters, plan.seed % 8 == 0 ? 5 : 3);
  if (options.learners < 0) plan.learners = std::min(plan.learners, 3);
  if (options.proxies < 0) plan.proxies = std::min(plan.proxies, 2);
  plan.learner_parents.resize(static_cast<std::size_t>(plan.learners));
  plan.clients = 1;
  plan.spare_voters = 0;
  plan.faults = {};
  plan.rocksdb = false;
  plan.archives = true;
  plan.latency = std::min<Micros>(plan.latency, 5 * kMillisecond);
  plan.jitter = std::min(plan.jitter, plan.latency);
  return ReplaceWorld(plan, options).Run();
}

}  // namespace coppice::sim
