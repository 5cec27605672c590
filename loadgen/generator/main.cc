#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <vector>

#include "common/process/signals.h"
#include "loadgen/generator/control.h"
#include "loadgen/generator/effects.h"
#include "loadgen/generator/existing_keys.h"
#include "loadgen/generator/fleet/setup.h"
#include "loadgen/generator/kube_survey.h"
#include "loadgen/generator/login.h"
#include "loadgen/generator/options.h"
#include "loadgen/generator/outputs.h"
#include "loadgen/generator/probe.h"
#include "loadgen/generator/report.h"
#include "loadgen/generator/run.h"
#include "test/check/check.h"
#include "test/check/check_log.h"
#include "test/check/surviving_log.h"

// coppice-loadgen run SCENARIO | report FILE... | check FILE... [--log VOTER_DATA_DIR]
// Exit: 0 well; 1 it could not be done, or what was checked is wrong; 2 wrong usage. An
// interrupted run ends by its signal, after the report.

namespace coppice::loadgen {
namespace {

constexpr char kUsage[] =
    "usage: coppice-loadgen run SCENARIO --target ADDR[,ADDR] [options]   (run --help)\n"
    "       coppice-loadgen report FILE...    the tables of results written with --json\n"
    "       coppice-loadgen check FILE... [--log VOTER_DATA_DIR]\n"
    "            checks histories written with --record; with --log, against the log of a voter "
    "that\n"
    "            had caught up and is stopped, or of a copy of its data directory, too: only "
    "read\n";

int Fail(int code, std::string_view why) {
  fmt::print(stderr, "coppice-loadgen: {}\n", why);
  return code;
}

// The benchmark is a script that drives this program. It is in share/coppice next to an installed
// bin folder, or in the sources next to build/bin.
int RunReadScaleOut(const std::vector<std::string>& args) {
  std::error_code error;
  const auto self = std::filesystem::read_symlink("/proc/self/exe", error);
  const auto prefix = self.parent_path().parent_path();
  const std::string installed = (prefix / "share/coppice/loadgen/read_scale_out.py").string();
  const std::string source = (prefix.parent_path() / "loadgen/read_scale_out.py").string();
  const std::string& script = std::filesystem::exists(installed, error) ? installed : source;
  if (!std::filesystem::exists(script, error)) {
    return Fail(1, "run read-scale-out: found neither " + installed + " nor " + source);
  }
  setenv("PYTHONDONTWRITEBYTECODE", "1", 0);  // leaves no files in an installation
  setenv("COPPICE_BIN_DIR", self.parent_path().c_str(), 0);
  std::vector<std::string> words = {"python3", script};
  words.insert(words.end(), args.begin(), args.end());
  std::vector<char*> argv;
  for (std::string& word : words) argv.push_back(word.data());
  argv.push_back(nullptr);
  execvp("python3", argv.data());
  return Fail(1, "run read-scale-out: cannot start python3, which this benchmark needs");
}

void Warn(const Options& options, const std::vector<std::string>& warnings) {
  if (options.quiet) return;
  for (const std::string& warning : warnings) fmt::print(stderr, "warning: {}\n", warning);
}

// Completes the options with what only the servers can tell.
Status SetUp(Options& options) {
  if (options.scenario == Scenario::kFleet) return SetUpFleet(options);
  COPPICE_ASSIGN_OR_RETURN(options.tokens, LogInAll(options));
  COPPICE_RETURN_IF_ERROR(ProbeTargets(options));
  if (options.scenario == Scenario::kKube) return SurveyKubeStore(options);
  return options.existing_keys ? FindExistingKeys(options) : OkStatus();
}

// Writes the files first, because Ctrl-C may also have ended the reader of standard output.
int Publish(const Options& options, const RunResult& result, Outputs& outputs) {
  if (result.partial && result.seconds == 0) {
    return Fail(1, "interrupted during the warm-up; nothing was measured");
  }
  const std::string json = ToJson(options, result);
  const Status written = outputs.Write(json);
  const bool print_json = options.json_path == "-";
  fmt::print("{}", print_json ? json : TableOf(json).value());
  std::fflush(stdout);
  if (print_json) Warn(options, Warnings(options, result));  // the table includes them
  if (!written.ok()) return Fail(1, MessageOf(written));
  if (const std::uint64_t reads = result.Sum(&Series::wrong_consistency); reads > 0) {
    return Fail(1, fmt::format("{} reads did not get the consistency that they asked for", reads));
  }
  if (const std::uint64_t wrong = result.Sum(&Series::wrong); wrong > 0) {
    return Fail(1, fmt::format("{} replies were wrong; if another program wrote these keys, use "
                               "another --prefix, or read them with --existing-keys",
                               wrong));
  }
  if (!result.fleet.clean()) return Fail(1, "leases were lost, or not renewed in time");
  if (result.ok() == 0) return Fail(1, "no request was answered without an error");
  if (!result.watch.clean()) return Fail(1, "watches were not served right");
  return 0;
}

int Run(const std::vector<std::string>& args) {
  if (args.empty() || args[0] == "--help") {
    fmt::print("{}", kRunUsage);
    return args.empty() ? 2 : 0;
  }
  if (args[0] == "read-scale-out") return RunReadScaleOut({args.begin() + 1, args.end()});
  auto options = ParseRun(args);
  if (!options.ok()) return Fail(2, MessageOf(options.status()));
  const auto outputs = Outputs::Open(*options);
  if (!outputs.ok()) return Fail(1, MessageOf(outputs.status()));
  if (const Status status = SetUp(*options); !status.ok()) return Fail(1, MessageOf(status));
  Warn(*options, SetupWarnings(*options));
  auto result = Execute(*options, (*outputs)->history());
  if (!result.ok()) return Fail(1, MessageOf(result.status()));
  result->partial = InterruptSignal() != 0;
  return Publish(*options, *result, **outputs);
}

int Report(const std::vector<std::string>& files) {
  for (const std::string& file : files) {
    std::ifstream in(file);
    if (!in) return Fail(1, "cannot read " + file);
    const std::string json{std::istreambuf_iterator<char>(in), {}};
    const auto table = TableOf(json);
    if (!table.ok()) return Fail(1, file + ": " + std::string(MessageOf(table.status())));
    fmt::print("{}\n{}\n", file, *table);
  }
  return 0;
}

int Check(const std::vector<std::string>& args) {
  std::vector<std::string> files;
  SurvivingLog log;
  for (std::size_t i = 0; i < args.size(); ++i) {
    if (args[i] != "--log") {
      if (args[i].starts_with("--")) return Fail(2, "check: unknown option " + args[i]);
      files.push_back(args[i]);
      continue;
    }
    if (++i == args.size()) return Fail(2, "--log: a value is missing");
    log = [directory = args[i]](const LogVisitor& visit) {
      return ReadSurvivingLog(directory, visit);
    };
  }
  if (files.empty()) return Fail(2, "check: which history?");
  for (const std::string& file : files) {
    const auto history = ReadHistory(file);
    if (!history.ok()) return Fail(1, MessageOf(history.status()));
    CheckReport report = CheckHistory(*history);
    if (log) {
      const Status compared = CheckLog(*history, log, report);
      if (!compared.ok()) {
        return Fail(1, fmt::format("--log: {} (a stopped voter's --data-dir is expected)",
                                   MessageOf(compared)));
      }
    }
    fmt::print("{}\n", FormatReport(report));
    if (!report.violations.empty()) return Fail(1, file + ": the history violates the guarantees");
  }
  return 0;
}

}  // namespace
}  // namespace coppice::loadgen

int main(int argc, char** argv) {
  using namespace coppice::loadgen;
  coppice::process::ExitOnStopSignals();
  const std::vector<std::string> args(argv + 1, argv + argc);
  if (!args.empty() && args[0] == "--help") {
    fmt::print("{}", kUsage);
    return 0;
  }
  if (args.empty() || (args[0] != "run" && args.size() < 2)) {
    fmt::print(stderr, "{}", kUsage);
    return 2;
  }
  const std::vector<std::string> rest(args.begin() + 1, args.end());
  if (args[0] == "run") {
    const int code = Run(rest);
    if (InterruptSignal() != 0) coppice::process::ExitBySignal(InterruptSignal());
    return code;
  }
  if (args[0] == "report") return Report(rest);
  if (args[0] == "check") return Check(rest);
  return Fail(2, "unknown command " + args[0] + "; there are run, report and check");
}
