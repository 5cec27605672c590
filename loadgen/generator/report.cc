#include "loadgen/generator/report.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "loadgen/generator/effects.h"

namespace coppice::loadgen {
namespace {

using Json = nlohmann::json;

constexpr std::pair<const char*, double> kQuantiles[] = {
    {"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99_9", 0.999}};

constexpr double kSaturatedFrom = 0.9;
constexpr double kRateShareMin = 0.95;

// Scenarios that do not time their loop have one thread, whose CPU use is the last entry.
double BusyShare(const RunResult& result) {
  if (result.busy > 0 || result.cpu.empty() || result.seconds <= 0) return result.busy;
  return static_cast<double>(result.cpu.back().cpu) / 1e6 / result.seconds;
}

// At a low rate, the measured time can cut off one request of each thread. It can also cut off the
// last batch of --send-interval.
bool MissedRate(const Options& options, const RunResult& result) {
  if (options.scenario == Scenario::kFleet) return false;  // its rate is only the publisher's
  const double seconds = result.seconds - static_cast<double>(options.send_interval) / kSecond;
  return HasEffect(options, "--rate") && static_cast<double>(result.ok()) + options.threads <
                                             kRateShareMin * options.rate * seconds;
}

// Json::dump cannot produce the result's layout and fixed decimals, so it writes only the strings.
std::string Quoted(std::string text) {
  const auto is_control = [](unsigned char c) { return c < 0x20; };
  std::ranges::replace_if(text, is_control, ' ');
  return Json(text).dump(-1, ' ', false, Json::error_handler_t::replace);
}

std::string LatencyJson(const Histogram& latency) {
  std::string out = "{";
  for (const auto& [name, fraction] : kQuantiles) {
    out += fmt::format("\"{}\": {}, ", name, latency.Quantile(fraction));
  }
  return out + fmt::format("\"max\": {}}}", latency.max());
}

std::string HistogramJson(const Histogram& latency) {
  std::string out;
  for (const auto& [highest, count] : latency.Buckets()) {
    out += fmt::format("{}[{}, {}]", out.empty() ? "" : ", ", highest, count);
  }
  return ", \"histogram_us\": [" + out + "]";
}

std::string ValuesJson(const ValueSizes& values) {
  return fmt::format("{{\"count\": {}, \"bytes\": {}, \"min\": {}, \"max\": {}}}", values.count,
                     values.total, std::min(values.min, values.max), values.max);
}

std::string SeriesJson(const char* name, const Series& series, double seconds, bool histogram) {
  return fmt::format(
      "    {{\"name\": \"{}\", \"ok\": {}, \"per_s\": {:.1f}, \"errors\": {}, \"wrong\": {}, "
      "\"missing\": {}, \"by_lease\": {}, \"confirmed\": {}, \"stricter\": {}, "
      "\"wrong_consistency\": {}, \"values\": {}, \"latency_us\": {}{}}}",
      name, series.ok, static_cast<double>(series.ok) / seconds, series.errors, series.wrong,
      series.missing, series.by_lease, series.confirmed, series.stricter, series.wrong_consistency,
      ValuesJson(series.values), LatencyJson(series.latency),
      histogram ? HistogramJson(series.latency) : "");
}

std::string CpuJson(const CpuUse& use, double seconds, double units) {
  const auto cpu = static_cast<double>(use.cpu);
  return fmt::format(
      "    {{\"name\": {}, \"processes\": {}, \"cpu_us\": {}, \"us_per_request\": {:.3f}, "
      "\"cores\": {:.3f}, \"incomplete\": {}}}",
      Quoted(use.name), use.processes, use.cpu, units > 0 ? cpu / units : 0, cpu / seconds / 1e6,
      use.incomplete);
}

std::string WatchJson(const WatchSummary& watch, double seconds, bool histogram) {
  return fmt::format(
      "{{\"watchers\": {}, \"events\": {}, \"per_s\": {:.1f}, \"gaps\": {}, \"repeats\": {}, "
      "\"wrong\": {}, \"canceled\": {}, \"behind\": {}, \"resumed\": {}, \"latency_us\": {}{}}}",
      watch.watchers, watch.events, static_cast<double>(watch.events) / seconds, watch.gaps,
      watch.repeats, watch.wrong, watch.canceled, watch.behind, watch.resumed,
      LatencyJson(watch.latency), histogram ? HistogramJson(watch.latency) : "");
}

std::string ErrorJson(const std::pair<const std::string, std::uint64_t>& error) {
  return fmt::format("{{\"message\": {}, \"count\": {}}}", Quoted(error.first), error.second);
}

// Returns a member of the result, or nothing for other scenarios.
std::string FleetJson(const Options& options, const FleetSummary& fleet) {
  if (options.scenario != Scenario::kFleet) return "";
  std::string outages;
  for (const Outage& outage : fleet.outages) {
    outages += fmt::format(
        "{}\n    {{\"began_us\": {}, \"lasted_us\": {}, \"agents\": {}, \"ended\": {}}}",
        outages.empty() ? "" : ",", outage.began, outage.lasted, outage.agents, outage.ended);
  }
  return fmt::format(
      "  \"fleet\": {{\"agents\": {}, \"first_agent\": {}, \"group_size\": {}, \"ttl_s\": {}, "
      "\"startup_us\": {}, \"lost\": {}, \"overdue\": {}, \"unconfirmed\": {}, "
      "\"longest_unrenewed_us\": {}, \"relists\": {}, \"outage_count\": {}, \"outages\": [{}]}},\n",
      options.agents, options.first_agent, options.group_size, options.ttl / kSecond, fleet.startup,
      fleet.lost, fleet.overdue, fleet.unconfirmed, fleet.longest_unrenewed, fleet.relists,
      fleet.outage_count, outages);
}

const char* ServerName(const std::vector<Endpoint>& targets) {
  bool etcd = false;
  bool ours = false;
  for (const Endpoint& target : targets) {
    if (target.kind == TargetKind::kUnknown) return "unknown";
    (target.kind == TargetKind::kEtcd ? etcd : ours) = true;
  }
  if (etcd) return ours ? "mixed" : "etcd";
  return ours ? "coppice" : "unknown";
}

// Describes the run that took place, so an option without effect does not show.
std::string RunJson(const Options& options, const RunResult& result) {
  const auto used = [&options](std::string_view option, auto value, decltype(value) otherwise) {
    return HasEffect(options, option) ? value : otherwise;
  };
  std::string modes;
  for (const ReadMode mode : used("--consistency", options.modes, {ReadMode::kLinearizable})) {
    modes += (modes.empty() ? "" : ",") + std::string(NameOf(mode));
  }
  std::string targets;
  for (const Endpoint& target : options.targets) {
    targets += (targets.empty() ? "" : ",") + target.Name();
  }
  ValueSizes values;
  for (const Series& series : result.series) values.Merge(series.values);
  const std::string_view server = ServerName(options.targets);
  return fmt::format(
      "{{\"scenario\": \"{}\", \"targets\": {}, \"etcd\": {}, \"keys\": {}, \"value_size\": {}, "
      "\"distribution\": \"{}\", \"read_ratio\": {}, \"consistency\": \"{}\", \"connections\": {}, "
      "\"streams\": {}, \"rate\": {}, \"seed\": {}, \"users\": {}, \"threads\": {}, \"list_keys\": "
      "{}, \"list_ratio\": {}, \"max_staleness_us\": {}, \"existing_keys\": {}, \"server\": "
      "\"{}\"}}",
      ScenarioName(options.scenario), Quoted(targets), options.etcd || server == "etcd",
      used("--keys", options.keys, 0), values.mean(),
      DistributionName(used("--distribution", options.distribution, Distribution::kUniform)),
      ReadShare(options), modes, options.connections, options.streams,
      used("--rate", options.rate, 0), options.seed, used("--user", options.tokens.size(), 0),
      options.threads, used("--list-keys", std::min(options.list_keys, options.keys), 0),
      ListShare(options), used("--max-staleness", options.max_staleness, 0), options.existing_keys,
      server);
}

template <typename Items, typename Format>
std::string Joined(const Items& items, Format&& format) {
  std::string out;
  for (const auto& item : items) {
    const std::string text = format(item);
    if (!text.empty()) out += (out.empty() ? "" : ",\n") + text;
  }
  return out;
}

// These throw Json::exception if the member is missing or has another type.
double Number(const Json& object, const char* name) {
  return object.at(name).get<double>();
}

std::string Text(const Json& object, const char* name) {
  const Json& member = object.at(name);
  return member.is_number() ? member.dump() : member.get<std::string>();
}

std::string Row(const Json& series, double of) {
  const auto ms = [&series](const char* name) {
    return Number(series.at("latency_us"), name) / 1000;
  };
  return fmt::format("{:>12.0f} {:>9.2f} {:>9.2f} {:>9.2f} {:>9.2f} {:>9.2f}", of, ms("p50"),
                     ms("p90"), ms("p99"), ms("p99_9"), ms("max"));
}

std::string WatchTable(const Json& watch, std::size_t width) {
  return fmt::format(
      "{:<{}}{}\n  {} watchers, {} events; {} gaps, {} repeats, {} wrong, {} "
      "canceled, {} behind at the end, {} streams resumed\n",
      "events", width, Row(watch, Number(watch, "per_s")), Text(watch, "watchers"),
      Text(watch, "events"), Text(watch, "gaps"), Text(watch, "repeats"), Text(watch, "wrong"),
      Text(watch, "canceled"), Text(watch, "behind"), Text(watch, "resumed"));
}

std::string FleetTable(const Json& result) {
  const Json& fleet = result.at("fleet");
  const auto count = [&fleet](const char* name) { return Text(fleet, name); };
  std::string out = fmt::format(
      "  {} leases lost, {} overdue, {} unconfirmed at the end; at most {:.1f} s between renewals\n"
      "  {} outages, {} moves, {} lists after a compaction\n",
      count("lost"), count("overdue"), count("unconfirmed"),
      Number(fleet, "longest_unrenewed_us") / 1e6, count("outage_count"),
      Text(result, "reconnects"), count("relists"));
  for (const Json& outage : fleet.at("outages")) {
    out += fmt::format("  outage at {:.1f} s: {} agents, {} back after {:.2f} s\n",
                       Number(outage, "began_us") / 1e6, Text(outage, "agents"),
                       outage.at("ended").get<bool>() ? "all" : "not all",
                       Number(outage, "lasted_us") / 1e6);
  }
  return out;
}

std::string LeaseShare(const Json& series) {
  const auto ok = Number(series, "ok");
  if (ok == 0 || !Text(series, "name").ends_with("leased")) return "";
  return fmt::format("  {:.1f}% by lease", 100 * Number(series, "by_lease") / ok);
}

std::string SizesText(const Json& result) {
  std::uint64_t min = UINT64_MAX;
  std::uint64_t max = 0;
  const auto mean = result.at("run").at("value_size").get<std::uint64_t>();
  for (const Json& series : result.at("series")) {
    if (series.at("values").at("count").get<std::uint64_t>() == 0) continue;
    min = std::min(min, series.at("values").at("min").get<std::uint64_t>());
    max = std::max(max, series.at("values").at("max").get<std::uint64_t>());
  }
  if (min > max) return "";
  if (min == max) return fmt::format(" of {} B", min);
  return fmt::format(" of {} to {} B (mean {})", min, max, mean);
}

std::string Heading(const Json& result) {
  const auto run = [&result](const char* name) { return Text(result.at("run"), name); };
  const std::string targets = run("targets") + (run("server") == "etcd" ? " (etcd)" : "");
  const std::string time = fmt::format("{:.1f} s{}", Number(result, "seconds"),
                                       result.at("partial").get<bool>() ? ", partial" : "");
  if (run("scenario") == "fleet") {
    return fmt::format("fleet on {}: {} agents, TTL {} s, {}\n", targets,
                       Text(result.at("fleet"), "agents"), Text(result.at("fleet"), "ttl_s"), time);
  }
  std::string data;
  if (run("scenario") == "keepalive") {
    data = run("keys") + " leases, ";
  } else if (run("scenario") != "grant") {
    data = fmt::format("{} {}keys{}, {}, ", run("keys"),
                       result.at("run").at("existing_keys").get<bool>() ? "existing " : "",
                       SizesText(result), run("distribution"));
  }
  return fmt::format("{} {} on {}: {}{} x {} in flight, {}\n", run("scenario"), run("consistency"),
                     targets, data, run("connections"), run("streams"), time);
}

std::string Table(const Json& result) {
  std::size_t width = 14;
  for (const Json& series : result.at("series")) {
    width = std::max(width, Text(series, "name").size());
  }
  std::string out =
      Heading(result) + fmt::format("{:<{}}{:>12} {:>9} {:>9} {:>9} {:>9} {:>9}\n", "", width,
                                    "per s", "p50 ms", "p90 ms", "p99 ms", "p99.9 ms", "max ms");
  for (const Json& series : result.at("series")) {
    out +=
        fmt::format("{:<{}}{}", Text(series, "name"), width, Row(series, Number(series, "per_s")));
    for (const char* unusual : {"errors", "wrong", "missing", "stricter"}) {
      const auto count = series.at(unusual).get<std::uint64_t>();
      if (count > 0) out += fmt::format("  {} {}", count, unusual);
    }
    out += LeaseShare(series) + '\n';
  }
  if (result.at("watch").at("watchers").get<std::uint64_t>() > 0)
    out += WatchTable(result.at("watch"), width);
  if (result.contains("fleet")) out += FleetTable(result);
  for (const Json& error : result.at("errors")) {
    out += fmt::format("  {} x {}\n", Text(error, "count"), Text(error, "message"));
  }
  const bool events = Text(result, "unit") == "event";
  out += fmt::format("{:<14}{:>12} {:>9}\n", "CPU", events ? "us/event" : "us/request", "cores");
  for (const Json& cpu : result.at("cpu")) {
    out += fmt::format("{:<14}{:>12.2f} {:>9.2f}{}\n", Text(cpu, "name"),
                       Number(cpu, "us_per_request"), Number(cpu, "cores"),
                       cpu.at("incomplete").get<bool>() ? "  (a process ended)" : "");
  }
  for (const Json& warning : result.at("warnings")) {
    out += "warning: " + warning.get<std::string>() + '\n';
  }
  return out;
}

}  // namespace

void RunResult::Merge(const RunResult& other) {
  if (other.seconds > seconds) {  // every thread measures the CPU of whole processes
    seconds = other.seconds;
    cpu = other.cpu;
  }
  busy = std::max(busy, other.busy);
  reconnects += other.reconnects;
  for (const auto& [message, count] : other.errors) errors[message] += count;
  for (std::size_t i = 0; i < series.size(); ++i) {
    series[i].latency.Merge(other.series[i].latency);
    series[i].values.Merge(other.series[i].values);
    for (const auto count :
         {&Series::ok, &Series::errors, &Series::wrong, &Series::missing, &Series::by_lease,
          &Series::confirmed, &Series::stricter, &Series::wrong_consistency}) {
      series[i].*count += other.series[i].*count;
    }
  }
  watch.latency.Merge(other.watch.latency);
  for (const auto count : {&WatchSummary::watchers, &WatchSummary::events, &WatchSummary::gaps,
                           &WatchSummary::repeats, &WatchSummary::wrong, &WatchSummary::canceled,
                           &WatchSummary::behind, &WatchSummary::resumed}) {
    watch.*count += other.watch.*count;
  }
}

std::uint64_t RunResult::Sum(std::uint64_t Series::*count) const {
  std::uint64_t sum = 0;
  for (const Series& one : series) sum += one.*count;
  return sum;
}

std::uint64_t RunResult::ok() const {
  return Sum(&Series::ok);
}

std::uint64_t RunResult::bad() const {
  return Sum(&Series::errors) + Sum(&Series::wrong);
}

std::vector<std::string> Warnings(const Options& options, const RunResult& result) {
  std::vector<std::string> warnings;
  if (result.partial) {
    warnings.push_back(fmt::format(
        "the result is partial: the run was interrupted after measuring {:.1f} s", result.seconds));
  }
  if (MissedRate(options, result)) {
    warnings.push_back(
        fmt::format("missed the requested rate: {:.0f} of {:.0f} requests/s succeeded, with at "
                    "most {} x {} in flight (--connections, --streams)",
                    static_cast<double>(result.ok()) / result.seconds, options.rate,
                    options.connections, options.streams));
  }
  if (BusyShare(result) >= kSaturatedFrom) {
    warnings.push_back(
        fmt::format("the generator is saturated: a thread was busy {:.0f}% of the time; add "
                    "--threads, cores or generators",
                    100 * BusyShare(result)));
  }
  const std::uint64_t missing = result.Sum(&Series::missing);
  if (missing > 0 && !options.preload) {
    warnings.push_back(fmt::format(
        "keys were missing in {} of {} reads; {}", missing, result.ok() - result.series[0].ok,
        options.existing_keys ? "they were deleted after the listing, or a node is behind"
                              : "add --preload to write them first, or use --existing-keys"));
  }
  return warnings;
}

std::string ToJson(const Options& options, const RunResult& result) {
  const double seconds = result.seconds > 0 ? result.seconds : 1;
  const bool events = options.scenario == Scenario::kWatch;
  const auto units = static_cast<double>(events ? result.watch.events : result.ok());
  std::vector<std::string> warnings = SetupWarnings(options);
  for (std::string& warning : Warnings(options, result)) warnings.push_back(std::move(warning));
  std::string series;
  for (std::size_t i = 0; i < kSeriesNames.size(); ++i) {
    const Series& one = result.series[i];
    if (one.ok + one.errors + one.wrong == 0) continue;
    series += (series.empty() ? "" : ",\n") +
              SeriesJson(kSeriesNames[i], one, seconds, options.histograms);
  }
  return fmt::format(
      "{{\n  \"run\": {},\n  \"seconds\": {:.3f},\n  \"requests_per_s\": {:.1f},\n  \"bad\": {},\n"
      "  \"reconnects\": {},\n  \"unit\": \"{}\",\n  \"series\": [\n{}\n  ],\n"
      "  \"watch\": {},\n{}  \"errors\": [\n{}\n  ],\n  \"cpu\": [\n{}\n  ],\n"
      "  \"missed_rate\": {},\n  \"generator_busy\": {:.3f},\n  \"generator_saturated\": {},\n"
      "  \"partial\": {},\n  \"warnings\": [\n{}\n  ]\n}}\n",
      RunJson(options, result), seconds, static_cast<double>(result.ok()) / seconds, result.bad(),
      result.reconnects, events ? "event" : "request", series,
      WatchJson(result.watch, seconds, options.histograms), FleetJson(options, result.fleet),
      Joined(result.errors, [](const auto& error) { return "    " + ErrorJson(error); }),
      Joined(result.cpu, [&](const CpuUse& use) { return CpuJson(use, seconds, units); }),
      MissedRate(options, result), BusyShare(result), BusyShare(result) >= kSaturatedFrom,
      result.partial,
      Joined(warnings, [](const std::string& text) { return "    " + Quoted(text); }));
}

std::string FleetStatusJson(std::string_view state, const RunResult& result) {
  std::string errors;
  for (const auto& error : result.errors) errors += (errors.empty() ? "" : ", ") + ErrorJson(error);
  return fmt::format(
      "{{{}, \"moves\": {}, \"lost\": {}, \"overdue\": {}, \"gaps\": {}, \"repeats\": {}, "
      "\"relists\": {}, \"errors\": [{}]{}}}",
      state, result.reconnects, result.fleet.lost, result.fleet.overdue, result.watch.gaps,
      result.watch.repeats, result.fleet.relists, errors, HistogramJson(result.watch.latency));
}

StatusOr<std::string> TableOf(const std::string& json) {
  try {
    return Table(Json::parse(json));
  } catch (const Json::exception& error) {
    return MakeStatus(StatusCode::kInvalidArgument,
                      fmt::format("no result of coppice-loadgen run: {}", error.what()));
  }
}

}  // namespace coppice::loadgen
