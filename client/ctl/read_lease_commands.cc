#include <fmt/format.h>

#include "client/ctl/command.h"
#include "client/ctl/text.h"
#include "common/base/duration.h"
#include "common/process/flags/flag_values.h"

// The read-lease commands (docs/using/read-leases.md). The server checks prefixes and limits.

namespace coppice::ctl {
namespace {

template <typename Reply, typename Fn>
Outcome CallReadLease(Context& context, Kind kind, Reply& reply, const Fn& call) {
  bool unimplemented = false;
  Outcome failed = context.session.Call(kind, reply, call, unimplemented);
  if (!failed || !unimplemented) return failed;
  return Error("the server does not have read leases; they need Coppice");
}

// Changes the list, and prints `sentence` if that succeeds.
template <typename Fn>
Outcome ChangeReadLeases(Context& context, const Fn& call, const std::string& sentence) {
  coppice::ReadLeaseChangeResponse reply;
  if (Outcome failed = CallReadLease(context, Kind::kMutation, reply, call)) return failed;
  fmt::print("{}\n", sentence);
  return {};
}

Outcome RunReadLeaseAdd(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("read-lease add needs one argument, the prefix");
  if (arguments[0].find('*') != std::string::npos) {
    fmt::print(
        stderr,
        "Warning: the prefix {} matches only keys with a literal *; a prefix needs no wildcard\n",
        QuoteIfNeeded(arguments[0]));
  }
  coppice::ReadLeaseAddRequest request;
  request.set_prefix(arguments[0]);
  return ChangeReadLeases(context, Unary(&AdminStub::ReadLeaseAdd, request),
                          fmt::format("Read lease prefix {} added", QuoteIfNeeded(arguments[0])));
}

Outcome RunReadLeaseRemove(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("read-lease remove needs one argument, the prefix");
  coppice::ReadLeaseRemoveRequest request;
  request.set_prefix(arguments[0]);
  return ChangeReadLeases(context, Unary(&AdminStub::ReadLeaseRemove, request),
                          fmt::format("Read lease prefix {} removed", QuoteIfNeeded(arguments[0])));
}

Outcome RunReadLeaseDuration(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("read-lease duration needs one argument, such as 2s");
  Micros duration = 0;
  if (!ParseDuration(process::TrimValue(arguments[0]), duration, kToolDurationMax) ||
      duration % kMillisecond != 0) {
    return BadArgs(fmt::format("bad duration {}: expecting whole milliseconds, such as 500ms or 2s",
                               Quote(arguments[0])));
  }
  coppice::ReadLeaseSetDurationRequest request;
  request.set_duration_ms(duration / kMillisecond);
  return ChangeReadLeases(
      context, Unary(&AdminStub::ReadLeaseSetDuration, request),
      fmt::format("Read lease duration set to {}", MillisecondsText(request.duration_ms())));
}

Outcome RunReadLeaseList(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) return BadArgs("read-lease list takes no argument");
  coppice::ReadLeaseListResponse reply;
  const Outcome failed =
      CallReadLease(context, Kind::kRead, reply, Unary(&AdminStub::ReadLeaseList));
  return failed ? failed : context.printer.ReadLeases(reply);
}

}  // namespace

void AddReadLeaseCommands(Commands& out) {
  AddCommand(out,
             {"read-lease add", "<prefix>",
              "Lets nodes serve leased reads of a prefix locally; writes to it wait for them"},
             RunReadLeaseAdd);
  AddCommand(out, {"read-lease remove", "<prefix>", "Ends read leases for a prefix; its keys stay"},
             RunReadLeaseRemove);
  AddCommand(out,
             {"read-lease duration", "<duration> (from 500ms to 4s)",
              "Sets the duration of all read leases"},
             RunReadLeaseDuration);
  AddCommand(
      out,
      {"read-lease list", "", "Lists the read lease prefixes with their holders and hit rates"},
      RunReadLeaseList);
}

}  // namespace coppice::ctl
