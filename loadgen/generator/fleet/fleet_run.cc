#include "loadgen/generator/fleet/fleet_run.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdio>
#include <deque>
#include <memory>
#include <optional>
#include <utility>

#include "loadgen/generator/control.h"
#include "loadgen/generator/cpu.h"
#include "loadgen/generator/fleet/agent.h"
#include "loadgen/generator/fleet/publisher.h"

namespace coppice::loadgen {
namespace {

constexpr Micros kFleetTick = 10 * kMillisecond;
constexpr Micros kFleetProgressEvery = 5 * kSecond;
constexpr std::size_t kStartingMax = 128;  // agents that have started and are not up
constexpr Micros kStartStallMax = 60 * kSecond;
constexpr std::size_t kCheckedPerTick = 50;
constexpr Micros kLastCheckMax = 15 * kSecond;  // after every agent has been asked

class FleetRun {
 public:
  explicit FleetRun(const Options& options)
      : options_(options), fleet_(options), meter_(options.cpu_of), publisher_(fleet_) {
    fleet_.on_all_up = [this] { OnAllUp(); };
  }

  StatusOr<RunResult> Execute() {
    began_ = progressed_ = printed_ = fleet_.loop.Refresh();
    OnInterrupt(
        fleet_.loop, options_, [this] { End(); }, [this](std::string_view line) { OnLine(line); });
    Tick();
    fleet_.loop.Run();
    COPPICE_RETURN_IF_ERROR(failure_);
    return std::move(fleet_.result);
  }

 private:
  // In a check, every agent renews its lease and must have seen all earlier events.
  struct Check {
    Time began = 0;
    std::size_t asked = 0;   // agents, in order
    std::size_t passed = 0;  // likewise
    Time asked_at = 0;
  };

  void Tick() {
    const Time now = fleet_.loop.now();
    publisher_.Tick();
    if (!fleet_.outages.started()) StartAgents(now);
    if (check_) ContinueCheck(now);
    if (now - printed_ >= kFleetProgressEvery) PrintProgress(now);
    fleet_.loop.RunAt(now + kFleetTick, [this] { Tick(); });
  }

  void StartAgents(Time now) {
    const std::size_t up = fleet_.outages.up();
    if (up > most_up_) progressed_ = now;
    most_up_ = std::max(most_up_, up);
    if (now - progressed_ > kStartStallMax) {
      failure_ = MakeStatus(
          StatusCode::kUnavailable,
          fmt::format("only {} of {} agents came up; the last error was: {}", up, options_.agents,
                      fleet_.last_error.empty() ? "none" : fleet_.last_error));
      return fleet_.loop.Stop();
    }
    if (publisher_.pending()) return;
    // Time that was spent waiting for the servers is not made up for.
    next_start_ = std::max(next_start_, now - 2 * kFleetTick);
    while (agents_.size() < std::min(options_.agents, up + kStartingMax) && next_start_ <= now) {
      agents_.emplace_back(fleet_, options_.first_agent + agents_.size());
      next_start_ += static_cast<Micros>(1e6 / options_.start_rate);
    }
  }

  void OnAllUp() {
    up_since_unix_us_ = fleet_.clock.UnixMicros();
    if (fleet_.outages.count() > 0) {
      const Outage& outage = fleet_.outages.latest();
      return Announce(fmt::format("all {} agents are up again: {} were down, for {:.2f} s",
                                  options_.agents, outage.agents,
                                  static_cast<double>(outage.lasted) / 1e6));
    }
    measured_since_ = fleet_.loop.Refresh();
    fleet_.measuring = true;
    fleet_.measuring_since_unix_us = up_since_unix_us_;
    fleet_.result.fleet.startup = measured_since_ - began_;
    meter_.Begin();
    fleet_.loop.RunAt(measured_since_ + options_.duration, [this] { End(); });
    Announce(fmt::format("all {} agents are up, after {:.1f} s", options_.agents,
                         static_cast<double>(measured_since_ - began_) / 1e6));
  }

  void Announce(std::string_view line) const {
    std::FILE* const out = options_.json_path == "-" ? stderr : stdout;
    fmt::print(out, "{}\n", line);
    std::fflush(out);
  }

  void PrintProgress(Time now) {
    printed_ = now;
    if (options_.quiet) return;
    fmt::print(
        stderr, "{:5} s  {} of {} agents up, {} leases lost, {} gaps{}\n", (now - began_) / kSecond,
        fleet_.outages.up(), options_.agents, fleet_.result.fleet.lost, fleet_.result.watch.gaps,
        fleet_.outages.all_up() || fleet_.last_error.empty() ? "" : "; " + fleet_.last_error);
  }

  void OnLine(std::string_view line) {
    if (line == "status") return PrintStatus();
    if (line == "publish") return publisher_.PublishNow();
    if (line == "note") return publisher_.PublishToGroups();
    if (line == "check") return BeginCheck();
    if (line == "end") return End();
    fmt::print(stderr,
               "unknown command '{}'; there are status, publish, note, check, end and stop\n",
               line);
  }

  void PrintStatus() const {
    const std::string state =
        fmt::format(R"("agents": {}, "up": {}, "up_since_us": {}, "at": [{}], "checking": {})",
                    options_.agents, fleet_.outages.up(), up_since_unix_us_,
                    fmt::join(fleet_.agents_at, ", "), check_.has_value());
    Announce(FleetStatusJson(state, fleet_.result));
  }

  void BeginCheck() {
    check_ = Check{.began = fleet_.clock.Now()};
    publisher_.ReadLatest();
  }

  void ContinueCheck(Time now) {
    Check& check = *check_;
    const std::size_t end = std::min(check.asked + kCheckedPerTick, agents_.size());
    for (; check.asked < end; ++check.asked) {
      agents_[check.asked].Renew();
      check.asked_at = now;
    }
    while (check.passed < check.asked && agents_[check.passed].RenewedSince(check.began) &&
           HasSeenAll(check.passed)) {
      ++check.passed;
    }
    const bool passed = check.passed == options_.agents;
    if (ending_ && (passed || now - check.asked_at > kLastCheckMax)) Finish(check);
    if (passed) check_.reset();
  }

  // Of the agent's group, only the members in this process are known to exist.
  bool HasSeenAll(std::size_t index) const {
    const Agent& agent = agents_[index];
    const std::optional<Revision> latest = publisher_.latest();
    if (!latest || agent.config().revision() < *latest) return false;
    if (agent.group().revision() < publisher_.NoteOf(options_.first_agent + index)) return false;
    const std::size_t size = options_.group_size;
    const std::size_t first = (options_.first_agent + index) / size * size;
    const std::size_t end = std::min(first + size, options_.first_agent + options_.agents);
    for (std::size_t member = std::max(first, options_.first_agent); member < end; ++member) {
      if (!agent.group().Has(member - first)) return false;
    }
    return true;
  }

  void End() {
    if (!fleet_.outages.started()) return fleet_.loop.Stop();
    if (!std::exchange(ending_, true)) BeginCheck();
  }

  void Finish(const Check& check) {
    RunResult& result = fleet_.result;
    const Time now = fleet_.loop.Refresh();
    result.seconds = static_cast<double>(now - measured_since_) / 1e6;
    result.cpu = meter_.End();
    result.watch.watchers = 2 * options_.agents;
    for (std::size_t i = check.passed; i < agents_.size(); ++i) {
      result.fleet.unconfirmed += !agents_[i].RenewedSince(check.began);
      result.watch.behind += !HasSeenAll(i);
    }
    result.fleet.outage_count = fleet_.outages.count();
    result.fleet.outages = fleet_.outages.List(now);
    fleet_.loop.Stop();
  }

  const Options& options_;
  Fleet fleet_;
  CpuMeter meter_;
  Publisher publisher_;
  std::deque<Agent> agents_;
  Time began_ = 0;
  Time next_start_ = 0;
  std::size_t most_up_ = 0;
  Time progressed_ = 0;  // when `most_up_` last rose
  Time printed_ = 0;
  Time measured_since_ = 0;
  std::int64_t up_since_unix_us_ = 0;
  std::optional<Check> check_;
  bool ending_ = false;
  Status failure_;
};

}  // namespace

StatusOr<RunResult> ExecuteFleet(const Options& options) {
  if (options.await_start) COPPICE_RETURN_IF_ERROR(AwaitStartLine());
  return std::make_unique<FleetRun>(options)->Execute();
}

}  // namespace coppice::loadgen
