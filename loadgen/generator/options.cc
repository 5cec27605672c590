#include "loadgen/generator/options.h"

#include <absl/strings/str_split.h>
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <functional>
#include <iterator>
#include <map>
#include <optional>

#include "common/base/duration.h"
#include "common/base/stray_text.h"
#include "common/process/flags/flag_values.h"
#include "loadgen/generator/fleet/setup.h"

namespace coppice::loadgen {

const char kRunUsage[] = R"(usage: coppice-loadgen run SCENARIO --target ADDR[,ADDR] [options]
scenarios
  put | range | mixed      puts, reads of single keys, both (--read-ratio, --list-ratio)
  txn                      puts in Kubernetes' update transaction; --watchers get all, with prev_kv
  list                     reads of --list-keys consecutive keys, each of them checked
  watch                    --watchers on --keys, written at --rate; order, gaps and repeats are checked
  grant | keepalive        leases: granted; --keys of them renewed, each reply checked
  kube                     what a kube-apiserver does, on --keys objects
  fleet                    --agents with a connection, a lease, a key and two watches each
  read-scale-out           the headline run; `run read-scale-out --help` has its own options
what is asked for
  --endpoints ADDR[,ADDR]  the same as --target
  --keys N                 100000; --prefix P before each key (bench/)
  --existing-keys          read the first --keys keys that exist under --prefix; never writes
  --value-size SIZE        of the values written, such as 512 or 1KiB; 256
  --list-keys N            in each list: 100
  --distribution D         uniform, zipf (0.99, scattered) or hot (one key)
  --read-ratio F           of mixed: 0.95
  --list-ratio F           the share of its reads that are lists: 0
  --consistency M[,M]      linearizable, leased, bounded, serializable; several are used in turn
  --max-staleness D        of bounded: 500ms
  --min-revision R         coppice-min-revision of each read
  --sessions F             that part of the clients, 0 to 1, sends the highest revision that it has
                           seen as coppice-min-revision of its reads; 0
  --etcd                   send no coppice-* metadata, as etcd's clients; etcd itself is detected
  --preload                write each key once before the run
  --cacert FILE  --cert FILE  --key FILE    TLS, as etcdctl's
  --user NAME:PASSWORD     log in as this user before the run
  --users N                with --user: N users, NAME0 to NAME(N-1), with that password;
                           connection i and watch connection i belong to user i modulo N
how
  --threads N              1; they divide the connections, the watchers and the rate
  --connections N          8, spread over the targets; a lost one is made anew
  --streams N              32 requests in flight on each
  --rate R                 open loop: R requests/s, latency from the intended start; else closed
  --send-interval D        with --rate: send the due requests in a batch every D, to save CPU
  --duration D  --warmup D 10s, 2s
  --operations N           send N requests and measure all, instead of warm-up and duration
  --await-start            print "ready" once connected, and start after a line on standard input;
                           a later line "stop" interrupts the run
  --timeout D              per request; none
  --seed N                 1
watches (watch, txn, and mixed with --record)
  --watchers N             watch: 1000; single keys in turn; otherwise: 0; all keys
  --watch-streams N  --watch-connections N    8, 8
fleet (10 --keys are its configuration, which is written at --rate 1)
  --agents N               1000, started at --start-rate R per second (1000)
  --first-agent N          0; several generators share a fleet, and the one with agent 0 publishes
  --group-size N           10 agents watch each other's keys
  --ttl D                  of the leases: 30s
  --same-target            all agents start at the first target, so that its failure moves all
what comes out
  --cpu-of NAME=PID[+PID][,NAME=...]  CPU of processes, in tiers
  --json FILE              the result; `coppice-loadgen report FILE...` prints it again;
                           - writes it to standard output, instead of the table
  --histograms             add the latency histograms to it, so that results can be merged
  --record FILE            each operation, for `coppice-loadgen check FILE`
  --quiet                  no progress lines
Ctrl-C or SIGTERM ends the measurement early, with a report that is marked as partial.
)";

namespace {

Status BadUsage(std::string_view why) {
  return MakeStatus(StatusCode::kInvalidArgument, why);
}

Status Bad(std::string_view option, std::string_view value, std::string_view accepted) {
  return BadUsage(fmt::format("{}: '{}' is not {}{}", option, value, accepted,
                              StrayCharactersHint("it", process::TrimValue(value))));
}

std::vector<std::string> Split(std::string_view text, char separator) {
  return absl::StrSplit(std::string(text), separator);
}

template <typename Number>
std::optional<Number> ParseNumber(std::string_view text, Number min, Number max) {
  text = process::TrimValue(text);
  Number value{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  if (!(value >= min && value <= max)) return std::nullopt;
  return value;
}

template <typename Field, typename Number>
Status SetNumber(std::string_view option, std::string_view text, Number min, Number max,
                 Field& field) {
  const auto value = ParseNumber<Number>(text, min, max);
  if (!value) return Bad(option, text, fmt::format("a number from {} to {}", min, max));
  field = static_cast<Field>(*value);
  return OkStatus();
}

Status SetDuration(std::string_view option, std::string_view text, Micros& field) {
  if (ParseDuration(process::TrimValue(text), field, kToolDurationMax)) return OkStatus();
  return Bad(option, text, "a duration such as 250ms, 2s or 5m");
}

template <typename Enum>
Status SetName(std::string_view option, std::string_view text,
               const std::map<std::string_view, Enum>& names, Enum& field) {
  const auto it = names.find(process::TrimValue(text));
  std::string accepted;
  for (const auto& [name, value] : names) {
    accepted += (accepted.empty() ? "" : ", ") + std::string(name);
  }
  if (it == names.end()) return Bad(option, text, "one of " + accepted);
  field = it->second;
  return OkStatus();
}

Status SetValueSize(const std::string& text, Options& options) {
  auto size = ParseNumber<std::uint64_t>(text, 0, UINT64_MAX);  // a leading zero is not octal
  if (!size) size = process::ParseSizeValue<std::uint64_t>(text);
  if (!size || *size < 64 || *size > 1 << 20) {
    return Bad("--value-size", text, "a size from 64 to 1MiB");
  }
  options.value_size = *size;
  return OkStatus();
}

Status SetTargets(std::string_view option, std::string_view text, std::vector<Endpoint>& targets) {
  targets.clear();
  for (const std::string& part : Split(text, ',')) {
    std::string_view address = process::TrimValue(part);
    for (const std::string_view scheme : {"http://", "https://"}) {
      if (address.starts_with(scheme)) address.remove_prefix(scheme.size());
    }
    const std::size_t colon = address.rfind(':');
    const auto port = colon == std::string_view::npos
                          ? std::nullopt
                          : ParseNumber<std::uint16_t>(address.substr(colon + 1), 1, 65535);
    if (!port || colon == 0) return Bad(option, part, "host:port");
    targets.push_back({std::string(address.substr(0, colon)), *port});
  }
  return OkStatus();
}

Status SetModes(std::string_view text, std::vector<ReadMode>& modes) {
  static const std::map<std::string_view, ReadMode> kNames = {
      {"linearizable", ReadMode::kLinearizable},
      {"leased", ReadMode::kLeased},
      {"bounded", ReadMode::kBounded},
      {"serializable", ReadMode::kSerializable}};
  modes.clear();
  for (const std::string& part : Split(text, ',')) {
    COPPICE_RETURN_IF_ERROR(SetName("--consistency", part, kNames, modes.emplace_back()));
  }
  return OkStatus();
}

Status SetDistribution(const std::string& text, Options& options) {
  static const std::map<std::string_view, Distribution> kNames = {
      {"uniform", Distribution::kUniform},
      {"zipf", Distribution::kZipf},
      {"hot", Distribution::kHot}};
  return SetName("--distribution", text, kNames, options.distribution);
}

Status SetCpuOf(std::string_view text, std::vector<CpuGroup>& groups) {
  groups.clear();
  for (const std::string& part : Split(text, ',')) {
    const std::size_t equals = part.find('=');
    if (equals == 0 || equals == std::string::npos) {
      return Bad("--cpu-of", part, "NAME=PID[+PID]");
    }
    CpuGroup& group = groups.emplace_back();
    group.name = part.substr(0, equals);
    for (const std::string& pid : Split(std::string_view(part).substr(equals + 1), '+')) {
      const Status set = SetNumber("--cpu-of", pid, 1, 1 << 30, group.pids.emplace_back());
      if (!set.ok()) return set;
    }
  }
  return OkStatus();
}

// The error does not quote the value, which may be a password.
Status SetUser(const std::string& text, Options& options) {
  const std::size_t colon = text.find(':');
  if (colon == 0 || colon == std::string::npos) {
    return BadUsage("--user: expected NAME:PASSWORD");
  }
  options.user = text.substr(0, colon);
  options.password = text.substr(colon + 1);
  return OkStatus();
}

using Setter = std::function<Status(const std::string& value, Options& options)>;

// Options that take a value.
const std::map<std::string_view, Setter>& Setters() {
  static const auto kNumber = [](std::string_view name, auto min, auto max, auto member) {
    return Setter([=](const std::string& value, Options& options) {
      return SetNumber(name, value, min, max, options.*member);
    });
  };
  static const auto kDuration = [](std::string_view name, Micros Options::*member) {
    return Setter([=](const std::string& value, Options& options) {
      return SetDuration(name, value, options.*member);
    });
  };
  static const auto kText = [](std::string Options::*member) {
    return Setter([=](const std::string& value, Options& options) {
      options.*member = value;
      return OkStatus();
    });
  };
  static const auto kTls = [](std::string tls::Options::*member) {
    return Setter([=](const std::string& value, Options& options) {
      options.tls.*member = value;
      return OkStatus();
    });
  };
  constexpr std::uint64_t kMany = 1'000'000'000;
  static const std::map<std::string_view, Setter> kSetters = {
      {"--target", [](const auto& v, Options& o) { return SetTargets("--target", v, o.targets); }},
      {"--endpoints",
       [](const auto& v, Options& o) { return SetTargets("--endpoints", v, o.targets); }},
      {"--consistency", [](const auto& v, Options& o) { return SetModes(v, o.modes); }},
      {"--cpu-of", [](const auto& v, Options& o) { return SetCpuOf(v, o.cpu_of); }},
      {"--distribution", SetDistribution},
      {"--keys", kNumber("--keys", std::uint64_t{1}, std::uint64_t{99'999'999}, &Options::keys)},
      {"--list-keys", kNumber("--list-keys", 1, 1'000'000, &Options::list_keys)},
      {"--threads", kNumber("--threads", 1, 256, &Options::threads)},
      {"--value-size", SetValueSize},
      {"--seed", kNumber("--seed", std::uint64_t{0}, kMany, &Options::seed)},
      {"--operations", kNumber("--operations", std::uint64_t{1}, kMany, &Options::operations)},
      {"--read-ratio", kNumber("--read-ratio", 0.0, 1.0, &Options::read_ratio)},
      {"--list-ratio", kNumber("--list-ratio", 0.0, 1.0, &Options::list_ratio)},
      {"--min-revision",
       kNumber("--min-revision", std::int64_t{0}, std::int64_t{1} << 62, &Options::min_revision)},
      {"--sessions", kNumber("--sessions", 0.0, 1.0, &Options::sessions)},
      {"--connections", kNumber("--connections", 1, 10000, &Options::connections)},
      {"--streams", kNumber("--streams", 1, 100000, &Options::streams)},
      {"--rate", kNumber("--rate", 0.0, 1e7, &Options::rate)},
      {"--watchers", kNumber("--watchers", 0, 10'000'000, &Options::watchers)},
      {"--watch-streams", kNumber("--watch-streams", 1, 1'000'000, &Options::watch_streams)},
      {"--watch-connections",
       kNumber("--watch-connections", 1, 10000, &Options::watch_connections)},
      {"--max-staleness", kDuration("--max-staleness", &Options::max_staleness)},
      {"--duration", kDuration("--duration", &Options::duration)},
      {"--send-interval", kDuration("--send-interval", &Options::send_interval)},
      {"--warmup", kDuration("--warmup", &Options::warmup)},
      {"--timeout", kDuration("--timeout", &Options::timeout)},
      {"--agents", kNumber("--agents", 1, 1'000'000, &Options::agents)},
      {"--first-agent", kNumber("--first-agent", 0, 10'000'000, &Options::first_agent)},
      {"--group-size", kNumber("--group-size", 1, 10000, &Options::group_size)},
      {"--start-rate", kNumber("--start-rate", 1.0, 1e6, &Options::start_rate)},
      {"--ttl", kDuration("--ttl", &Options::ttl)},
      {"--user", SetUser},
      {"--users", kNumber("--users", 1, 10000, &Options::users)},
      {"--cacert", kTls(&tls::Options::trusted_ca_file)},
      {"--cert", kTls(&tls::Options::cert_file)},
      {"--key", kTls(&tls::Options::key_file)},
      {"--prefix", kText(&Options::prefix)},
      {"--json", kText(&Options::json_path)},
      {"--record", kText(&Options::record_path)},
  };
  return kSetters;
}

const std::map<std::string_view, bool Options::*>& Flags() {
  static const std::map<std::string_view, bool Options::*> kFlags = {
      {"--etcd", &Options::etcd},
      {"--existing-keys", &Options::existing_keys},
      {"--preload", &Options::preload},
      {"--quiet", &Options::quiet},
      {"--await-start", &Options::await_start},
      {"--same-target", &Options::same_target},
      {"--histograms", &Options::histograms}};
  return kFlags;
}

Status ValidateKeys(const Options& options) {
  if (!options.existing_keys) {
    if (options.prefix.empty()) return BadUsage("--prefix: must not be empty");
    // The key and what makes the value unique stand in the value.
    return options.prefix.size() > 24 ? BadUsage("--prefix: at most 24 bytes") : OkStatus();
  }
  if (ReadShare(options) < 1) {
    return BadUsage("--existing-keys never writes: use range, list, or mixed with --read-ratio 1");
  }
  // Watchers need --record here, and a recorded run ends with a put.
  if (options.preload || !options.record_path.empty()) {
    return BadUsage("--existing-keys never writes, but --preload and --record do");
  }
  return OkStatus();
}

Status ValidateThreads(const Options& options) {
  const auto fail = [](std::string_view why) {
    return BadUsage(fmt::format("--threads: {}", why));
  };
  if (options.threads == 1) return OkStatus();
  if (!UsesEngine(options.scenario)) return fail("only with put, txn, range, mixed, list or watch");
  if (!options.record_path.empty()) return fail("--record needs a single thread");
  if (options.threads > options.connections) return fail("at most --connections");
  if (options.operations > 0 && static_cast<std::uint64_t>(options.threads) > options.operations) {
    return fail("at most --operations");
  }
  if (options.watchers > 0 && options.threads > options.watch_connections) {
    return fail("at most --watchers, --watch-streams and --watch-connections");
  }
  return OkStatus();
}

Status Validate(Options& options) {
  if (options.targets.empty()) return BadUsage("--target ADDR[,ADDR] is required");
  if (options.etcd && NeedsCoppice(options)) return BadUsage(fmt::format("--etcd: {}", kEtcdLacks));
  const bool fleet = options.scenario == Scenario::kFleet;
  if (fleet) COPPICE_RETURN_IF_ERROR(CompleteFleetOptions(options));
  if (options.await_start && !fleet && !UsesEngine(options.scenario)) {
    return BadUsage("--await-start: only with put, txn, range, mixed, list, watch or fleet");
  }
  if (options.send_interval > 0 && !UsesEngine(options.scenario)) {
    return BadUsage("--send-interval: only with put, txn, range, mixed, list or watch");
  }
  if (options.operations > 0 &&
      (!UsesEngine(options.scenario) || options.scenario == Scenario::kWatch)) {
    return BadUsage("--operations: only with put, txn, range, mixed or list");
  }
  COPPICE_RETURN_IF_ERROR(ValidateKeys(options));
  if (options.scenario == Scenario::kWatch && options.watchers == 0) options.watchers = 1000;
  if (options.scenario != Scenario::kWatch && options.scenario != Scenario::kTxn &&
      options.watchers > 0 && options.record_path.empty()) {
    return BadUsage("--watchers: only with the scenario watch or txn, or with --record");
  }
  if ((options.scenario == Scenario::kWatch || options.scenario == Scenario::kList) &&
      !options.record_path.empty()) {
    return BadUsage("--record: with put, range or mixed; there, --watchers adds watches");
  }
  if (ListShare(options) > 0 && !options.record_path.empty()) {
    return BadUsage("--record: a history cannot hold the lists of --list-ratio");
  }
  options.watch_streams = std::min(options.watch_streams, std::max(options.watchers, 1));
  options.watch_connections = std::min(options.watch_connections, options.watch_streams);
  if (options.users > 0 && options.user.empty())
    return BadUsage("--users: needs --user NAME:PASSWORD");
  if (!fleet && options.users > std::max(options.connections, options.watch_connections)) {
    return BadUsage(
        "--users: each user needs a connection; raise --connections, or --watchers, "
        "--watch-streams and --watch-connections");
  }
  return ValidateThreads(options);
}

}  // namespace

StatusOr<Options> ParseRun(const std::vector<std::string>& args) {
  static const std::map<std::string_view, Scenario> kScenarios = {
      {"put", Scenario::kPut},     {"range", Scenario::kRange}, {"mixed", Scenario::kMixed},
      {"watch", Scenario::kWatch}, {"grant", Scenario::kGrant}, {"keepalive", Scenario::kKeepAlive},
      {"kube", Scenario::kKube},   {"list", Scenario::kList},   {"txn", Scenario::kTxn},
      {"fleet", Scenario::kFleet}};
  Options options;
  if (args.empty()) return BadUsage("run: the scenario is missing");
  COPPICE_RETURN_IF_ERROR(SetName("run", args[0], kScenarios, options.scenario));
  std::set<std::string>& given = options.given;
  for (std::size_t i = 1; i < args.size(); ++i) {
    std::string name = args[i];
    std::optional<std::string> value;
    if (const std::size_t equals = name.find('='); equals != std::string::npos) {
      value = name.substr(equals + 1);
      name.resize(equals);
    }
    given.insert(name);
    if (const auto flag = Flags().find(name); flag != Flags().end()) {
      if (value) return Bad(name, *value, "needed: it takes no value");
      options.*flag->second = true;
      continue;
    }
    const auto setter = Setters().find(name);
    if (setter == Setters().end()) {
      return BadUsage("unknown option " + args[i]);
    }
    if (!value && ++i == args.size()) {
      return BadUsage(name + ": a value is missing");
    }
    COPPICE_RETURN_IF_ERROR(setter->second(value ? *value : args[i], options));
  }
  for (const auto& [name, count] : {std::pair{"--connections", &options.connections},
                                    std::pair{"--watch-streams", &options.watch_streams},
                                    std::pair{"--watch-connections", &options.watch_connections}}) {
    if (!given.contains(name)) *count = std::max(*count, options.threads);
  }
  if (given.contains("--target") && given.contains("--endpoints")) {
    return BadUsage("--endpoints is another name for --target; give only one of them");
  }
  if ((given.contains("--duration") || given.contains("--warmup")) && options.operations > 0) {
    return BadUsage("--operations cannot be combined with --duration or --warmup");
  }
  COPPICE_RETURN_IF_ERROR(Validate(options));
  if (!options.tls.trusted_ca_file.empty() || !options.tls.cert_file.empty()) {
    options.tls.protocols = {"h2"};
    COPPICE_ASSIGN_OR_RETURN(options.filter, tls::MakeFilters(options.tls));
  }
  return options;
}

bool UsesEngine(Scenario scenario) {
  return scenario != Scenario::kGrant && scenario != Scenario::kKeepAlive &&
         scenario != Scenario::kKube && scenario != Scenario::kFleet;
}

double ReadShare(const Options& options) {
  switch (options.scenario) {
    case Scenario::kPut:
    case Scenario::kTxn:
    case Scenario::kWatch:
    case Scenario::kGrant:
    case Scenario::kKeepAlive:
    case Scenario::kFleet:
      return 0;
    case Scenario::kRange:
    case Scenario::kList:
      return 1;
    case Scenario::kKube:
      return 0.32;  // the gets and lists of KubeRun::Work
    case Scenario::kMixed:
      break;
  }
  return options.read_ratio;
}

double ListShare(const Options& options) {
  if (options.scenario == Scenario::kList) return 1;
  return options.scenario == Scenario::kMixed && options.read_ratio > 0 ? options.list_ratio : 0;
}

bool MeasuresReads(const Options& options) {
  return UsesEngine(options.scenario) && ReadShare(options) > 0;
}

bool NeedsCoppice(const Options& options) {
  return !std::all_of(options.modes.begin(), options.modes.end(), EtcdHas) ||
         options.min_revision > 0 || options.sessions > 0;
}

const char* ScenarioName(Scenario scenario) {
  static constexpr const char* kNames[] = {"put",       "range", "mixed", "watch", "grant",
                                           "keepalive", "kube",  "list",  "txn",   "fleet"};
  return kNames[static_cast<int>(scenario)];
}

const char* DistributionName(Distribution distribution) {
  static constexpr const char* kNames[] = {"uniform", "zipf", "hot"};
  return kNames[static_cast<int>(distribution)];
}

}  // namespace coppice::loadgen
