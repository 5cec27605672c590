#include "loadgen/generator/effects.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/printable.h"

namespace coppice::loadgen {
namespace {

// Effect says when some options matter.
struct Effect {
  std::vector<std::string_view> options;
  bool (*applies)(const Options&);
  std::string_view otherwise;  // why they do not
};

bool UsesKeySpace(const Options& o) {
  return UsesEngine(o.scenario);
}

bool IsFleet(const Options& o) {
  return o.scenario == Scenario::kFleet;
}

// Every option is listed. The first row that does not apply gives the reason. Combinations that
// ParseRun refuses need no row of their own.
const std::vector<Effect>& Effects() {
  static const std::vector<Effect> kEffects = {
      {{"--target", "--endpoints", "--etcd", "--cacert", "--cert", "--threads", "--connections",
        "--streams", "--duration", "--warmup", "--operations", "--await-start", "--existing-keys",
        "--cpu-of", "--json", "--quiet"},
       [](const Options&) { return true; },
       ""},
      {{"--agents", "--first-agent", "--group-size", "--same-target", "--start-rate", "--ttl"},
       IsFleet,
       "only fleet uses it"},
      {{"--connections", "--streams", "--warmup", "--preload", "--distribution", "--consistency",
        "--max-staleness", "--min-revision", "--sessions", "--record", "--watchers",
        "--watch-streams", "--watch-connections"},
       [](const Options& o) { return !IsFleet(o); },
       "fleet does not use it"},
      {{"--rate"},
       [](const Options& o) { return !IsFleet(o) || o.first_agent == 0; },
       "only the generator with agent 0 publishes"},
      {{"--prefix", "--timeout"},
       [](const Options& o) { return UsesKeySpace(o) || IsFleet(o); },
       "grant, keepalive and kube do not use it"},
      {{"--preload", "--distribution", "--consistency", "--max-staleness", "--min-revision",
        "--sessions", "--record", "--watchers", "--watch-streams", "--watch-connections"},
       UsesKeySpace,
       "grant, keepalive and kube do not use it"},
      {{"--keys"},
       [](const Options& o) { return o.scenario != Scenario::kGrant; },
       "grant makes a new lease with every request"},
      {{"--rate"},
       [](const Options& o) { return o.scenario != Scenario::kKube; },
       "kube is always a closed loop"},
      {{"--read-ratio", "--list-ratio"},
       [](const Options& o) { return o.scenario == Scenario::kMixed; },
       "only mixed uses it"},
      {{"--consistency", "--max-staleness", "--min-revision", "--sessions", "--list-ratio"},
       MeasuresReads,
       "this run measures no reads"},
      {{"--max-staleness"},
       [](const Options& o) {
         return std::find(o.modes.begin(), o.modes.end(), ReadMode::kBounded) != o.modes.end();
       },
       "--consistency does not include bounded"},
      {{"--list-keys"},
       [](const Options& o) { return ListShare(o) > 0; },
       "it needs list, or mixed with --list-ratio"},
      {{"--value-size"},
       [](const Options& o) {
         if (IsFleet(o)) return true;
         return UsesKeySpace(o) ? ReadShare(o) < 1 || o.preload : o.scenario == Scenario::kKube;
       },
       "this run writes no values"},
      {{"--seed"},
       [](const Options& o) {
         return o.scenario == Scenario::kKube || o.scenario == Scenario::kMixed || IsFleet(o) ||
                (UsesKeySpace(o) && o.distribution != Distribution::kHot);
       },
       "this run makes no random choices"},
      {{"--send-interval"}, [](const Options& o) { return o.rate > 0; }, "it needs --rate"},
      {{"--watch-streams", "--watch-connections"},
       [](const Options& o) { return o.watchers > 0; },
       "this run has no --watchers"},
      {{"--histograms"}, [](const Options& o) { return !o.json_path.empty(); }, "it needs --json"},
      {{"--key"}, [](const Options& o) { return !o.tls.cert_file.empty(); }, "it needs --cert"},
      {{"--user", "--users"},
       [](const Options& o) { return o.tokens.empty() || !o.tokens.front().empty(); },
       "the cluster has authentication disabled"},
  };
  return kEffects;
}

// Returns an empty text if the option has an effect.
std::string_view WhyNoEffect(const Options& options, std::string_view option) {
  bool listed = false;
  for (const Effect& effect : Effects()) {
    if (std::count(effect.options.begin(), effect.options.end(), option) == 0) continue;
    if (!effect.applies(options)) return effect.otherwise;
    listed = true;
  }
  COPPICE_CHECK(listed, "an option is missing from the table of effects");
  return {};
}

void AddTargetWarnings(const Options& options, std::vector<std::string>& warnings) {
  const auto used = static_cast<std::size_t>(options.connections);
  if (used < options.targets.size() && !IsFleet(options)) {
    warnings.push_back(fmt::format("only {} of {} targets get requests; raise --connections", used,
                                   options.targets.size()));
  }
  if (ReadShare(options) == 0) return;
  for (const Endpoint& target : options.targets) {
    if (options.etcd && target.kind == TargetKind::kWeakDefault) {
      warnings.push_back(fmt::format(
          "--etcd has no effect on {}: it is a Coppice listener whose default is not linearizable",
          target.Name()));
    } else if (!options.etcd && !target.probe_error.empty()) {
      warnings.push_back(
          fmt::format("could not probe {}, so every read to it names its consistency: {}",
                      target.Name(), target.probe_error));
    }
  }
}

}  // namespace

bool HasEffect(const Options& options, std::string_view option) {
  return WhyNoEffect(options, option).empty();
}

std::vector<std::string> SetupWarnings(const Options& options) {
  std::vector<std::string> warnings;
  for (const std::string& option : options.given) {
    const std::string_view why = WhyNoEffect(options, option);
    if (!why.empty()) warnings.push_back(fmt::format("{} has no effect: {}", option, why));
  }
  AddTargetWarnings(options, warnings);
  if (options.found && options.found->total > options.keys) {
    warnings.push_back(fmt::format(
        "the run uses only the first {} of {} existing keys; the limits are --keys and 64 MiB",
        options.keys, options.found->total));
  }
  if (!options.foreign_key.empty()) {
    warnings.push_back(fmt::format(
        "the run does not compact, because the store has other keys, such as \"{}\"; use an empty "
        "cluster to include compactions",
        Printable(options.foreign_key)));
  }
  return warnings;
}

}  // namespace coppice::loadgen
