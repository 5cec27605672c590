#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "client/ctl/exit.h"
#include "client/ctl/flags.h"
#include "client/ctl/printer.h"
#include "client/ctl/session.h"
#include "client/keep_alive.h"

namespace coppice::ctl {

// What a command runs with. `options` holds the global flags; a command may add to the consistency
// ones before its first call.
struct Context {
  Options& options;
  Session& session;
  Printer& printer;
};

struct CommandInfo {
  std::string name;   // "put", "endpoint status"
  std::string usage;  // its arguments
  std::string summary;
  // False for help and the like, which ignore the TLS and login settings.
  bool is_client = true;
};

// One verb. Made by AddCommand, given its flags, run once.
class Command {
 public:
  virtual ~Command() = default;
  void Describe(CommandInfo info) { info_ = std::move(info); }
  const std::string& name() const { return info_.name; }
  const std::string& usage() const { return info_.usage; }
  const std::string& summary() const { return info_.summary; }
  bool is_client() const { return info_.is_client; }
  // The name, followed by a parsed flag that changes which global flags apply.
  virtual std::string variant() const { return name(); }
  virtual void AddFlags(FlagSet&) {}
  // Reads the command's own passwords. As in etcdctl, they come before the one for --user.
  virtual Outcome ReadPasswords(const std::vector<std::string>& /*arguments*/) { return {}; }
  virtual Outcome Run(Context& context, const std::vector<std::string>& arguments) = 0;
  // Whether what follows "--" is another program's command line.
  virtual void SetExec(std::vector<std::string>) {}
  virtual bool takes_exec() const { return false; }

 private:
  CommandInfo info_;
};

using Commands = std::vector<std::unique_ptr<Command>>;

template <typename Class, typename... Arguments>
void AddCommand(Commands& out, CommandInfo info, Arguments... arguments) {
  out.push_back(std::make_unique<Class>(std::move(arguments)...));
  out.back()->Describe(std::move(info));
}
// A command without flags of its own is a function.
using CommandFunction = std::function<Outcome(Context&, const std::vector<std::string>&)>;
void AddCommand(Commands& out, CommandInfo info, CommandFunction run);

void AddKvCommands(Commands& out);
void AddTxnCommand(Commands& out);
void AddWatchCommand(Commands& out);
void AddHistoryCommand(Commands& out);
void AddDiffCommand(Commands& out);
void AddUndoCommand(Commands& out);
void AddLeaseCommands(Commands& out);
void AddLockCommands(Commands& out);
void AddEndpointCommands(Commands& out);
void AddMaintenanceCommands(Commands& out);
void AddCheckCommands(Commands& out);
void AddClusterCommands(Commands& out);
void AddMemberCommands(Commands& out);
void AddReadLeaseCommands(Commands& out);
void AddAttachCommands(Commands& out);
void AddSnapshotCommands(Commands& out);
void AddArchiveCommands(Commands& out);
void AddMirrorCommand(Commands& out);
void AddAuthCommands(Commands& out);
void AddUserCommands(Commands& out);
void AddRoleCommands(Commands& out);
void AddCompletionCommand(Commands& out);
void AddHelpCommands(Commands& out);

Outcome ListMembers(Context& context, bool linearizable, etcdserverpb::MemberListResponse& reply);

struct Endpoints {
  std::vector<std::string> addresses;
  // Members that have no client URL, because they have been down for long or have never run.
  std::vector<std::string> absent;

  // Fails, and names the absent members, if there are any.
  Outcome RequireAll() const;
};
// The endpoints of --endpoints, or with `cluster` the members' own client URLs, whichever tier
// --endpoints names.
Outcome ListEndpoints(Context& context, bool cluster, Endpoints& out);

// Describes a grant or renewal that is about to be sent through `stubs`. The reply has its TTL.
client::KeepAlive::Start LeaseStart(const Session& session, const Stubs& stubs);

// The flags by which a read says what it may be served from.
void AddConsistencyFlags(FlagSet& flags, Options& options);

}  // namespace coppice::ctl
