#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client/ctl/catalog.h"
#include "client/ctl/unused_flags.h"
#include "common/base/version.h"

namespace coppice::ctl {
namespace {

// The global flags, after those of `command` if there is one.
std::string FlagsHelp(Command* command) {
  Options options;
  FlagSet flags;
  if (command != nullptr) command->AddFlags(flags);
  if (command != nullptr && command->is_client() && UsesConsistencyFlags(command->name())) {
    AddConsistencyFlags(flags, options);
  }
  AddGlobalFlags(flags, options);
  return flags.Usage();
}

std::string CommandsHelp(const Commands& commands, const std::string& prefix) {
  std::string out;
  for (const auto& command : commands) {
    if (!command->name().starts_with(prefix)) continue;
    out += fmt::format("  {:<22} {}\n", command->name(), command->summary());
  }
  return out;
}

Failure UnknownCommand(const Selection& selection) {
  const std::string words =
      selection.path + (selection.path.empty() ? "" : " ") + selection.unknown;
  const std::string advice =
      selection.candidates.empty()
          ? "Run 'coppicectl --help' for usage."
          : fmt::format("It could mean: {}", fmt::join(selection.candidates, ", "));
  return Error(fmt::format("unknown command \"{}\" for \"coppicectl\"\n{}", words, advice));
}

Outcome RunHelp(Context&, const std::vector<std::string>& arguments) {
  const Commands commands = AllCommands();
  return PrintHelp(commands, SelectCommand(commands, {}, arguments));
}

Outcome RunOptions(Context&, const std::vector<std::string>&) {
  fmt::print("FLAGS:\n{}", FlagsHelp(nullptr));
  return {};
}

Outcome RunVersion(Context&, const std::vector<std::string>&) {
  PrintVersion();
  return {};
}

}  // namespace

Outcome PrintHelp(const Commands& commands, const Selection& selection) {
  if (!selection.unknown.empty()) return UnknownCommand(selection);
  if (Command* const command = selection.command) {
    fmt::print("{}\n\nUSAGE:\n  coppicectl {} {}\n\nFLAGS:\n{}", command->summary(),
               command->name(), command->usage(), FlagsHelp(command));
  } else if (!selection.path.empty()) {
    fmt::print("COMMANDS:\n{}", CommandsHelp(commands, selection.path + " "));
  } else {
    fmt::print(
        "coppicectl: talks to Coppice, and to any etcd v3 server, as etcdctl does.\n\n"
        "USAGE:\n  coppicectl [flags] <command> [arguments]\n\nCOMMANDS:\n{}\nFLAGS:\n{}\n"
        "The flags of a command: coppicectl <command> --help\n"
        "From the environment: ETCDCTL_WRITE_OUT or COPPICECTL_WRITE_OUT for --write-out, etc.\n",
        CommandsHelp(commands, ""), FlagsHelp(nullptr));
  }
  return {};
}

void PrintVersion() {
  fmt::print("coppicectl version: {}\nAPI version: {}\n", BuildVersion(),
             kEtcdVersion.substr(0, kEtcdVersion.rfind('.')));
}

void AddHelpCommands(Commands& out) {
  AddCommand(out, {"help", "[command]", "Prints the help for a command", /*is_client=*/false},
             RunHelp);
  AddCommand(out,
             {"options", "", "Lists the flags that every command accepts", /*is_client=*/false},
             RunOptions);
  AddCommand(out, {"version", "", "Prints the version, as does --version", /*is_client=*/false},
             RunVersion);
}

}  // namespace coppice::ctl
