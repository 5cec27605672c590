#include <fmt/format.h>

#include <chrono>
#include <thread>

#include "client/ctl/command.h"
#include "client/ctl/history/times.h"
#include "client/ctl/requests.h"
#include "client/ctl/text.h"
#include "client/ctl/unused_flags.h"
#include "common/base/coding.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

constexpr std::chrono::seconds kRangeDeleteDelay(2);

// Merges the messages of a RangeStream. --max-recv-bytes applies to each of them.
Outcome StreamRange(Session& session, const etcdserverpb::RangeRequest& request,
                    etcdserverpb::RangeResponse& reply) {
  if (Outcome failed = session.CheckRequestSize(request)) return failed;
  Outcome too_large;
  auto result = session.client().Call<etcdserverpb::RangeResponse>(
      Kind::kRead, session.AsFlagsSay(),
      [&](const Stubs& stubs, grpc::ClientContext& call, auto& whole) {
        const auto stream = stubs.kv->RangeStream(&call, request);
        etcdserverpb::RangeStreamResponse part;
        while (stream->Read(&part)) {
          if (!too_large) too_large = session.CheckReplySize(part);
          if (too_large) call.TryCancel();
          whole.MergeFrom(part.range_response());
        }
        return stream->Finish();
      });
  reply = std::move(result.reply);
  return too_large ? too_large : session.Report(result);
}

class PutCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags_.Add(flags); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::PutRequest request;
    if (Outcome failed = flags_.Build(arguments, true, request)) return failed;
    etcdserverpb::PutResponse reply;
    if (Outcome failed = context.session.Send(&client::Client::Put, request, reply)) return failed;
    return context.printer.Put(reply);
  }

 private:
  PutFlags flags_;
};

class GetCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags_.Add(flags);
    flags.Bool("print-value-only", &values_only_, "leave out the keys (simple output)");
    AddTimeFlag(flags, "as-of", &as_of_, "read the keys as they were at this time");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::RangeRequest request;
    if (Outcome failed = flags_.Build(arguments, request)) return failed;
    bool serializable = false;
    if (Outcome failed =
            ConsistencyMetadata(flags_.consistency, context.options.consistency, serializable)) {
      return failed;
    }
    if (values_only_ && !context.printer.ValuesOnly()) {
      return BadArgs("print-value-only is only for `--write-out=simple`");
    }
    if (flags_.count_only && !context.printer.ShowsCount()) {
      return BadArgs("--count-only is only for `--write-out=fields` and json");
    }
    if (flags_.stream && flags_.consistency == "leased") {
      WarnOfUnusedFlag("consistency=leased", "with --stream, which is then linearizable");
    }
    if (!as_of_.empty()) {
      if (request.revision() != 0) return BadArgs("give either --rev or --as-of");
      Revision revision = 0;
      if (Outcome failed = FindRevisionAt(context.session, as_of_, revision)) return failed;
      request.set_revision(revision);
    }
    etcdserverpb::RangeResponse reply;
    const Outcome failed = flags_.stream
                               ? StreamRange(context.session, request, reply)
                               : context.session.Send(&client::Client::Range, request, reply);
    return failed ? failed : context.printer.Get(reply);
  }

 private:
  GetFlags flags_;
  std::string as_of_;
  bool values_only_ = false;
};

class DelCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags_.Add(flags); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::DeleteRangeRequest request;
    if (Outcome failed = flags_.Build(arguments, request)) return failed;
    // `del a b` is easily mistaken for the deletion of two keys.
    if (arguments.size() == 2 && !flags_.range) {
      fmt::print(stderr,
                 "Warning: deleting every key from {} up to {} in {} s. Press Ctrl-C to cancel, or "
                 "add --range to skip this delay.\n",
                 Quote(arguments[0]), Quote(arguments[1]), kRangeDeleteDelay.count());
      std::this_thread::sleep_for(kRangeDeleteDelay);
    }
    etcdserverpb::DeleteRangeResponse reply;
    if (Outcome failed = context.session.Send(&client::Client::DeleteRange, request, reply))
      return failed;
    return context.printer.Del(reply);
  }

 private:
  DelFlags flags_;
};

class CompactionCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("physical", &physical_,
               "wait until old revisions are removed from the server's disk");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (arguments.size() != 1) return BadArgs("compaction command needs 1 argument");
    const std::string_view text = process::TrimValue(arguments[0]);
    std::int64_t revision = 0;
    if (!ParseWhole(text, 10, revision)) {
      return Error(fmt::format("strconv.ParseInt: parsing {}: invalid syntax", Quote(text)));
    }
    etcdserverpb::CompactionRequest request;
    request.set_revision(revision);
    request.set_physical(physical_);
    const auto result = context.session.client().Compact(request, context.session.AsFlagsSay());
    if (Outcome failed = context.session.Report(result)) return failed;
    fmt::print("compacted revision {}\n", revision);
    return {};
  }

 private:
  bool physical_ = false;
};

}  // namespace

void AddConsistencyFlags(FlagSet& flags, Options& options) {
  flags.Text("max-staleness", &options.max_staleness,
             "with --consistency=bounded: how old at most, for example 250ms");
  flags.Trim();
  flags.Text("min-revision", &options.min_revision,
             "not older than this revision: [<cluster id in hex>/]<revision>");
  flags.Trim();
}

void AddKvCommands(Commands& out) {
  AddCommand<PutCommand>(out, {"put", "<key> <value> (without <value>: from stdin)",
                               "Puts the given key into the store"});
  AddCommand<GetCommand>(out, {"get", "<key> [range_end]", "Gets the key or a range of keys"});
  AddCommand<DelCommand>(out, {"del", "<key> [range_end]", "Removes the key or a range of keys"});
  AddCommand<CompactionCommand>(out, {"compaction", "<revision>", "Compacts the event history"});
}

}  // namespace coppice::ctl
