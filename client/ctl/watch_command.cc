#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <optional>

#include "client/ctl/child.h"
#include "client/ctl/requests.h"
#include "client/ctl/server_probe.h"
#include "client/ctl/text.h"
#include "client/ctl/unused_flags.h"
#include "client/ctl/watch.h"

namespace coppice::ctl {
namespace {

std::string WatchVariable(std::string_view name) {
  for (const char* prefix : {"COPPICECTL", "ETCDCTL"}) {
    const char* const value = std::getenv(fmt::format("{}_WATCH_{}", prefix, name).c_str());
    if (value != nullptr && *value != '\0') return value;
  }
  return "";
}

// Watches until the server cancels. The client library opens a stream that breaks again.
class WatchCommand final : public Command {
 public:
  bool takes_exec() const override { return true; }
  void SetExec(std::vector<std::string> words) override { job_.program = std::move(words); }
  void AddFlags(FlagSet& flags) override {
    flags.Text("consistency", &consistency_,
               "linearizable (l), bounded or serializable (s); default: the listener's");
    flags.Suggest({"linearizable", "bounded", "serializable"});
    flags.Bool("interactive", &interactive_, "read watch and progress commands from stdin", 'i');
    flags_.Add(flags);
  }

  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!interactive_) {
      if (Outcome failed = flags_.Build(arguments, job_.create)) return failed;
    }
    bool serializable = false;
    if (Outcome failed =
            ConsistencyMetadata(consistency_, context.options.consistency, serializable)) {
      return failed;
    }
    if (serializable) context.options.consistency = "serializable";
    if (consistency_ == "leased") {
      WarnOfUnusedFlag("consistency=leased", "on watch, which is then linearizable");
    }
    if (interactive_) {
      if (!arguments.empty() || !job_.program.empty() || flags_.revision != 0 || flags_.prefix ||
          flags_.prev_kv || flags_.progress) {
        fmt::print(stderr, "Warning: with --interactive, keys and watch flags go on each line\n");
      }
      return WatchInteractively(context);
    }
    return ReconnectWhenSilent(context.session, [&](const auto& options, std::string& silent) {
      return Follow(context, options, silent);
    });
  }

 private:
  // Uses a Driver, because a Client does not expose the connections that ServerProbe probes.
  Outcome Follow(Context& context, const client::ClientOptions& options, std::string& silent) {
    client::CoreOptions core;
    core.endpoints = options.endpoints.size();
    core.prefer = options.prefer;
    core.attempt_timeout = options.attempt_timeout;
    core.unreached_passes_max = options.unreached_passes_max;
    client::Driver driver(core, options.endpoints, options.tls, options.credentials);
    std::vector<const Stubs*> connections;
    for (std::size_t i = 0; i < driver.endpoints(); ++i) connections.push_back(&driver.stubs(i));
    client::Watcher watcher(driver, job_.create, context.session.AsFlagsSay(),
                            options.dial_timeout);
    std::optional<ServerProbe> probe;
    probe.emplace(context.options, std::move(connections), [&](const std::string& endpoint) {
      silent = endpoint;
      watcher.Cancel();
    });
    etcdserverpb::WatchResponse reply;
    Outcome failed;
    while (!failed && watcher.Next(reply)) {
      job_.Advance(reply);
      failed = job_.Show(context.printer, reply);
    }
    probe.reset();
    if (!failed && reply.canceled()) {
      job_.Show(context.printer, reply);
      failed = Failure{kExitInterrupted, "watch is canceled by the server"};
    }
    if (failed) silent.clear();
    return failed ? failed : context.session.Report(watcher);
  }

  std::string consistency_;
  bool interactive_ = false;
  WatchFlags flags_;
  WatchJob job_;
};

}  // namespace

void WatchFlags::Add(FlagSet& flags) {
  flags.Int("rev", &revision, "the revision to start from");
  flags.Bool("prefix", &prefix, "all keys that begin with the key");
  flags.Bool("prev-kv", &prev_kv, "the previous key-value pair with each event");
  flags.Bool("progress-notify", &progress, "print the server's progress while nothing happens");
}

Outcome WatchFlags::Build(std::span<const std::string> arguments,
                          etcdserverpb::WatchCreateRequest& out) const {
  std::vector<std::string> range = {WatchVariable("KEY"), WatchVariable("RANGE_END")};
  if (range[0].empty() && !range[1].empty()) {
    return BadArgs("ETCDCTL_WATCH_RANGE_END is set without ETCDCTL_WATCH_KEY");
  }
  std::erase(range, "");
  if (range.empty()) {
    range.assign(arguments.begin(), arguments.end());
  } else if (!arguments.empty()) {
    return BadArgs("bad number of arguments: ETCDCTL_WATCH_KEY already gives the key");
  }
  if (range.empty() || range.size() > 2) return BadArgs("bad number of arguments");
  if (prefix && range.size() == 2) {
    return BadArgs("`range_end` and `--prefix` are mutually exclusive");
  }
  out.set_key(prefix && range[0].empty() ? std::string(1, '\0') : range[0]);
  if (range.size() == 2) out.set_range_end(range[1]);
  if (prefix) out.set_range_end(PrefixEnd(range[0]));
  out.set_start_revision(revision);
  out.set_prev_kv(prev_kv);
  out.set_progress_notify(progress);
  return {};
}

void WatchJob::Advance(const etcdserverpb::WatchResponse& reply) {
  // The confirmation of a watch on the past comes before that history.
  if (reply.created() && create.start_revision() != 0) return;
  const Revision seen = reply.events().empty() ? reply.header().revision()
                                               : reply.events().rbegin()->kv().mod_revision();
  create.set_start_revision(std::max(create.start_revision(), seen + 1));
}

Outcome WatchJob::Show(Printer& printer, const etcdserverpb::WatchResponse& reply) const {
  if (reply.canceled()) {
    fmt::print(stderr, "watch was canceled ({})\n", CancelReason(reply));
  } else if (reply.created()) {
    return {};
  } else if (reply.events().empty()) {
    fmt::print("progress notify: {}\n", reply.header().revision());
  }
  // For a watch that the server did not accept, etcdctl prints only the fact that it is canceled.
  etcdserverpb::WatchResponse rejected;
  rejected.set_canceled(true);
  const Outcome refused = printer.Watch(reply.created() ? rejected : reply);
  std::fflush(stdout);
  if (refused || program.empty()) return refused;
  for (const mvccpb::Event& event : reply.events()) {
    const std::vector<std::string> variables = {
        fmt::format("ETCD_WATCH_REVISION={}", reply.header().revision()),
        "ETCD_WATCH_EVENT_TYPE=" + Quote(mvccpb::Event::EventType_Name(event.type())),
        "ETCD_WATCH_KEY=" + Quote(event.kv().key()),
        "ETCD_WATCH_VALUE=" + Quote(event.kv().value())};
    if (const Outcome failed = RunChild(program, variables, share_input)) {
      return Error(fmt::format("command {} failed: {}", Quote(program[0]), failed->message));
    }
  }
  return {};
}

void AddWatchCommand(Commands& out) {
  AddCommand<WatchCommand>(out, {"watch", "<key> [range_end] [-- command arg1 arg2 ...]",
                                 "Watches events on keys or prefixes"});
}

}  // namespace coppice::ctl
