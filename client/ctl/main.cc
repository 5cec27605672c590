#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <set>
#include <span>
#include <string>
#include <system_error>
#include <vector>

#include "client/ctl/catalog.h"
#include "client/ctl/discovery.h"
#include "client/ctl/passwords.h"
#include "client/ctl/text.h"
#include "client/ctl/unused_flags.h"
#include "common/base/printable.h"
#include "common/process/signals.h"

// coppicectl: etcdctl's verbs and output, the consistency levels, and the cluster at a glance.

namespace coppice::ctl {
namespace {

int Report(const Failure& failure) {
  std::fflush(stdout);
  if (!failure.message.empty()) fmt::print(stderr, "Error: {}\n", failure.message);
  return failure.code;
}

Outcome ReadCredentials(const std::set<std::string>& given, client::Credentials& credentials) {
  if (!credentials.token.empty()) {
    for (const char* flag : {"user", "password"}) {
      if (given.contains(flag)) WarnOfUnusedFlag(flag, "with --auth-jwt-token");
    }
  } else if (credentials.user.empty() && given.contains("password")) {
    WarnOfUnusedFlag("password", "without --user");
  }
  return CompleteCredentials("Password: ", credentials);
}

// Prints the global flags as environment variables, without their secrets.
void PrintSettings(Options& options) {
  FlagSet flags;
  AddGlobalFlags(flags, options);
  for (const FlagSet::Flag& flag : flags.all()) {
    std::string name = Upper(flag.name);
    std::replace(name.begin(), name.end(), '-', '_');
    std::string value = flag.Value();
    if (name == "USER") value = value.substr(0, value.find(':'));
    if (name == "ENDPOINTS" && CheckEndpoints(value)) value = WithoutPassword(value);
    if (!value.empty() && (name == "PASSWORD" || name == "AUTH_JWT_TOKEN")) value = "(hidden)";
    fmt::print(stderr, "COPPICECTL_{}={}\n", name, value);
  }
}

// Warns of flags without effect, then reads certificates, passwords and SRV records.
Outcome PrepareClient(Command& command, const std::set<std::string>& given,
                      const std::vector<std::string>& arguments, Options& options) {
  options.command_timeout_given = given.contains("command-timeout");
  for (const std::string& flag : UnusedFlags(command.variant(), options.write_out, given)) {
    WarnOfUnusedFlag(flag, flag == "hex" ? "on this output" : "on " + command.variant());
  }
  if (!UsesConsistencyFlags(command.name())) {  // A server would still check their values.
    options.max_staleness.clear();
    options.min_revision.clear();
  }
  if (options.debug) PrintSettings(options);
  for (const auto& [flag, path] :
       {std::pair("cacert", &options.cacert), std::pair("cert", &options.cert),
        std::pair("key", &options.key)}) {
    // An unset shell variable must not turn TLS off.
    if (given.contains(flag) && path->empty()) return BadArgs(fmt::format("--{} is empty", flag));
  }
  if (IsOffline(command.variant())) return {};
  if (Outcome failed = ReadTls(options)) return failed;
  if (Outcome failed = command.ReadPasswords(arguments)) return failed;
  if (Outcome failed = ReadCredentials(given, options.credentials)) return failed;
  if (Outcome failed = DiscoverEndpoints(options)) return failed;
  return CheckEndpoints(options.endpoints);
}

// Handles a command line that names no command, or only a group.
Outcome RunWithoutCommand(const Commands& commands, const Selection& selection, FlagSet& flags) {
  if (!selection.unknown.empty()) return PrintHelp(commands, selection);
  bool version = false;
  bool cluster = false;
  if (selection.path.empty()) flags.Bool("version", &version, "");
  if (selection.path == "endpoint") flags.Bool("cluster", &cluster, "");
  std::vector<std::string> arguments;
  if (Outcome failed = flags.Parse(selection.rest, arguments)) return failed;
  if (!version) return PrintHelp(commands, selection);
  PrintVersion();
  return {};
}

Outcome RunCommandLine(const std::vector<std::string>& line) {
  Options options;
  FlagSet flags;
  AddGlobalFlags(flags, options);
  const Commands commands = AllCommands();
  Selection selection = SelectCommand(commands, flags, line);
  if (selection.command == nullptr) return RunWithoutCommand(commands, selection, flags);
  Command& command = *selection.command;
  for (const char* prefix : {"ETCDCTL", "COPPICECTL"}) {
    if (!command.is_client()) break;
    if (Outcome failed = flags.ReadEnvironment(prefix)) return failed;
  }
  command.AddFlags(flags);
  AddConsistencyFlags(flags, options);
  std::vector<std::string>& words = selection.rest;
  if (command.takes_exec()) {
    std::vector<std::string> program;
    if (Outcome failed = SplitProgram(words, program)) return failed;
    command.SetExec(std::move(program));
  }
  std::vector<std::string> arguments;
  if (Outcome failed = flags.Parse(words, arguments)) return failed;
  if (options.help) return PrintHelp(commands, selection);
  const auto printer = MakePrinter(options.write_out, options.hex);
  if (!printer) {
    return BadFeature("unsupported output format; there are simple, json, fields, protobuf, table");
  }
  // Endpoints on the command line override a domain from the environment.
  if (flags.Find("endpoints")->given && !flags.Find("discovery-srv")->given) {
    options.discovery_domain.clear();
  }
  if (command.is_client()) {
    if (Outcome failed = PrepareClient(command, GivenFlags(flags, words), arguments, options)) {
      return failed;
    }
  }
  // gRPC's own log lines are for its developers; what went wrong is in the status.
  setenv("GRPC_VERBOSITY", options.debug ? "DEBUG" : "NONE", 0);
  if (!command.is_client()) options.endpoints.clear();  // An endpoint would start gRPC.
  // It is never destroyed, because gRPC waits for its threads when the last channel closes.
  Session& session = *new Session(options);
  Context context{options, session, *printer};
  return command.Run(context, arguments);
}

// Fails if any output was lost. stdio does not keep the cause of an earlier failure.
Outcome FlushOutput() {
  if (std::fflush(stdout) != 0) {
    return Error("cannot write to standard output: " + std::generic_category().message(errno));
  }
  if (std::ferror(stdout) == 0) return {};
  return Error("cannot write to standard output: check the disk or pipe that it goes to");
}

int Main(const std::vector<std::string>& words) {
  if (words.size() >= 2 && words[0] == "__complete" && words.back().starts_with(':')) {
    const auto before = std::span(words).subspan(1, words.size() - 2);
    for (const std::string& line : CompleteWord(before, words.back().substr(1))) {
      fmt::print("{}\n", line);
    }
    return 0;
  }
  Outcome failed;
  try {
    failed = RunCommandLine(words);
  } catch (const std::system_error& error) {  // fmt could not write, or a thread could not start
    failed = Error(error.what());
  }
  if (!failed) failed = FlushOutput();
  return failed ? Report(*failed) : 0;
}

}  // namespace
}  // namespace coppice::ctl

int main(int argc, char** argv) {
  coppice::process::ExitOnStopSignals();
  const int status = coppice::ctl::Main({argv + 1, argv + argc});
  std::fflush(nullptr);
  std::_Exit(status);  // gRPC's threads still run, so static objects must not be destroyed.
}
