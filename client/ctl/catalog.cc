#include "client/ctl/catalog.h"

#include <algorithm>

#include "client/ctl/du_command.h"
#include "client/ctl/top_command.h"
#include "client/ctl/unused_flags.h"

namespace coppice::ctl {
namespace {

std::string ExtendPath(const std::string& path, const std::string& name) {
  return path.empty() ? name : path + " " + name;
}

std::vector<std::string> MatchingNames(const Commands& commands, const std::string& path,
                                       const std::string& word) {
  std::vector<std::string> names = Subcommands(commands, path);
  if (std::find(names.begin(), names.end(), word) != names.end()) return {word};
  std::erase_if(names, [&](const std::string& name) { return !name.starts_with(word); });
  if (names.size() > 1) {
    // etcdctl lacks these, so `snapshot s` has to mean `snapshot save`, `r` `role`, and `t` `txn`.
    std::erase_if(names, [&](const std::string& name) {
      return name == "read-lease" || name == "top" || name == "history" || name == "undo" ||
             (path == "snapshot" && IsOffline(ExtendPath(path, name)));
    });
  }
  return names;
}

void AddConnectionFlags(FlagSet& flags, Options& options) {
  flags.Group("Connection");
  flags.List("endpoints", &options.endpoints, "host:port,host:port; may be repeated");
  flags.Text("discovery-srv", &options.discovery_domain,
             "take the endpoints from this domain's SRV records", 'd');
  flags.Text("discovery-srv-name", &options.discovery_service, "suffix of the SRV service name");
  flags.Bool("insecure-discovery", &options.insecure_discovery,
             "accept SRV records without TLS or outside the domain (default true)");
  flags.Duration("dial-timeout", &options.dial_timeout, "time to connect (default 2s)");
  flags.Duration("command-timeout", &options.command_timeout, "time for a reply (default 5s)");
  flags.Duration("keepalive-time", &options.keepalive_time,
                 "time between probes of a waiting call's server; 0s: none (default 10s)");
  flags.Duration("keepalive-timeout", &options.keepalive_timeout,
                 "time for a probe's reply, before the call reconnects (default 6s)");
  flags.Int("max-request-bytes", &options.request_bytes_max,
            "refuse to send a larger get, put, del or txn");
  flags.Int("max-recv-bytes", &options.reply_bytes_max, "fail on a larger response");
}

class FunctionCommand final : public Command {
 public:
  explicit FunctionCommand(CommandFunction run) : run_(std::move(run)) {}
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    return run_(context, arguments);
  }

 private:
  const CommandFunction run_;
};

}  // namespace

void AddCommand(Commands& out, CommandInfo info, CommandFunction run) {
  AddCommand<FunctionCommand>(out, std::move(info), std::move(run));
}

Commands AllCommands() {
  Commands out;
  for (const auto add :
       {AddKvCommands,        AddTxnCommand,      AddWatchCommand,   AddHistoryCommand,
        AddDiffCommand,       AddUndoCommand,     AddLeaseCommands,  AddLockCommands,
        AddEndpointCommands,  AddClusterCommands, AddTopCommand,     AddMemberCommands,
        AddReadLeaseCommands, AddDuCommand,       AddAttachCommands, AddMaintenanceCommands,
        AddSnapshotCommands,  AddArchiveCommands, AddMirrorCommand,  AddCheckCommands,
        AddAuthCommands,      AddUserCommands,    AddRoleCommands,   AddCompletionCommand,
        AddHelpCommands}) {
    add(out);
  }
  return out;
}

void AddGlobalFlags(FlagSet& flags, Options& options) {
  AddConnectionFlags(flags, options);
  flags.Group("Output");
  flags.Text("write-out", &options.write_out, "simple, json, fields, protobuf or table", 'w');
  flags.Suggest({"simple", "json", "fields", "protobuf", "table"});
  flags.Bool("hex", &options.hex, "print bytes (simple) or IDs (fields, json) in hexadecimal");
  flags.Bool("show-served", &options.show_served,
             "print the serving node, consistency and staleness on stderr", 'v');
  flags.Group("TLS");
  flags.Text("cacert", &options.cacert, "CA bundle for verifying server certificates");
  flags.Text("cert", &options.cert, "client certificate");
  flags.Text("key", &options.key, "private key of the client certificate");
  flags.Bool("insecure-skip-tls-verify", &options.any_server, "do not verify server certificates");
  flags.Bool("insecure-transport", &options.plain,
             "no TLS where an endpoint has no https:// (default true)");
  flags.Group("Authentication");
  flags.Text("user", &options.credentials.user, "name[:password]; prompts if no password is given");
  flags.Text("password", &options.credentials.password,
             "the password; --user is then only the name");
  flags.Text("auth-jwt-token", &options.credentials.token, "send this token instead of logging in");
  flags.Group("Help");
  flags.Bool("debug", &options.debug, "print the settings and gRPC's log on stderr");
  flags.Bool("help", &options.help, "print this help", 'h');
}

std::vector<std::string> Subcommands(const Commands& commands, const std::string& path) {
  const std::string prefix = ExtendPath(path, "");
  std::vector<std::string> names;
  for (const auto& command : commands) {
    const std::string& full = command->name();
    if (!full.starts_with(prefix)) continue;
    std::string name = full.substr(prefix.size(), full.find(' ', prefix.size()) - prefix.size());
    if (std::find(names.begin(), names.end(), name) == names.end())
      names.push_back(std::move(name));
  }
  return names;
}

Selection SelectCommand(const Commands& commands, const FlagSet& flags,
                        std::span<const std::string> words) {
  Selection out;
  std::size_t at = 0;
  bool may_be_value = false;  // The previous word is a flag of the command yet to be found.
  for (; at < words.size() && words[at] != "--" && out.command == nullptr; ++at) {
    const std::string& word = words[at];
    if (word.size() > 1 && word[0] == '-') {
      out.rest.push_back(word);
      if (flags.TakesNext(word) && at + 1 < words.size()) out.rest.push_back(words[++at]);
      may_be_value = word.starts_with("--") && word.find('=') == std::string::npos &&
                     flags.Find(word.substr(2)) == nullptr && word != "--cluster";
      continue;
    }
    std::vector<std::string> names = MatchingNames(commands, out.path, word);
    const bool exact = names.size() == 1 && names[0] == word;
    const bool is_value = std::exchange(may_be_value, false) && !exact;
    if (is_value || word.empty()) {
      out.rest.push_back(word);
      continue;
    }
    if (names.size() != 1) {
      out.unknown = word;
      out.candidates = std::move(names);
      return out;
    }
    out.path = ExtendPath(out.path, names[0]);
    for (const auto& command : commands) {
      if (command->name() == out.path) out.command = command.get();
    }
  }
  out.rest.insert(out.rest.end(), words.begin() + static_cast<std::ptrdiff_t>(at), words.end());
  return out;
}

}  // namespace coppice::ctl
