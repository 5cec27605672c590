#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <iostream>
#include <thread>

#include "absl/strings/ascii.h"
#include "client/ctl/attach_text.h"
#include "client/ctl/command.h"
#include "client/ctl/input_text.h"
#include "client/ctl/text.h"

// The attach commands. The leader runs a cutover, which goes on if the command is interrupted.

namespace coppice::ctl {
namespace {

constexpr Micros kSurveyTime = 2 * kSecond;
constexpr std::chrono::milliseconds kCutoverPoll{100};
constexpr Micros kCutoverSilenceMax = 30 * kSecond;  // longer than a change of leader

using AttachResult = client::Result<coppice::AttachStatusResponse>;

void PrintNow(std::string_view text) {
  fmt::print("{}", text);
  std::fflush(stdout);
}

Outcome ReportAttachCall(Context& context, const AttachResult& result) {
  if (result.status.code() == StatusCode::kUnimplemented) {
    return Error(
        "the server cannot attach to etcd; give --endpoints the addresses of Coppice, not of etcd");
  }
  Outcome failed = context.session.Report(result);
  if (failed && result.reached) failed->message = EscapeControls(failed->message);
  return failed;
}

AttachResult CallAttachStatus(Context& context, bool survey) {
  coppice::AttachStatusRequest request;
  request.set_survey(survey);
  client::CallOptions options = context.session.AsFlagsSay();
  if (survey) options.timeout = context.options.command_timeout + kSurveyTime;
  // As a read, a slow survey would be abandoned and started again at the next endpoint.
  return context.session.client().Call<coppice::AttachStatusResponse>(
      survey ? Kind::kMutation : Kind::kRead, options, Unary(&AdminStub::AttachStatus, request));
}

Outcome GetAttachStatus(Context& context, bool survey, coppice::AttachStatusResponse& status) {
  const AttachResult result = CallAttachStatus(context, survey);
  status = result.reply;
  if (Outcome failed = ReportAttachCall(context, result)) return failed;
  if (survey && status.direct_use().empty() &&
      status.mode() == coppice::AttachStatusResponse::FOLLOWING) {
    fmt::print(stderr, "Warning: the direct use is unknown: the leader is not connected to etcd\n");
  }
  return context.session.CheckReplySize(status);
}

Failure UnknownCutoverOutcome(Failure cause) {
  cause.code = kExitError;
  cause.message +=
      "\nThe outcome is unknown; see coppicectl attach status.\n"
      "etcd may be fenced, and refuse all writes, until a quorum of voters runs. If you cannot\n"
      "restore one, stop every Coppice node for good, and then run `etcdctl alarm disarm` at etcd.";
  return cause;
}

// Polls until no cutover is pending, and prints its progress.
Outcome AwaitCutover(Context& context, coppice::AttachStatusResponse& status) {
  std::string shown;
  Time answered_at = client::Now();
  Time next_line_at = answered_at;
  while (CutoverPending(status)) {
    if (!status.activity().empty() && status.activity() != shown && answered_at >= next_line_at) {
      shown = status.activity();
      next_line_at = answered_at + kSecond;
      PrintNow(fmt::format("Activity: {}\n", EscapeControls(shown)));
    }
    std::this_thread::sleep_for(kCutoverPoll);
    const AttachResult result = CallAttachStatus(context, /*survey=*/false);
    if (result.ok()) {
      status = result.reply;
      answered_at = client::Now();
    } else if (client::Now() - answered_at >= kCutoverSilenceMax) {
      return UnknownCutoverOutcome(ReportAttachCall(context, result).value_or(Failure()));
    }
  }
  return {};
}

// Starts or aborts a cutover, and waits until it has ended.
Outcome DriveCutover(Context& context, const coppice::AttachCutoverRequest& request,
                     coppice::AttachStatusResponse& status) {
  const AttachResult result = context.session.client().Call<coppice::AttachStatusResponse>(
      Kind::kMutation, context.session.AsFlagsSay(), Unary(&AdminStub::AttachCutover, request));
  if (Outcome failed = ReportAttachCall(context, result)) {
    return result.outcome == client::Outcome::kUnknown ? UnknownCutoverOutcome(*failed) : *failed;
  }
  status = result.reply;
  return AwaitCutover(context, status);
}

Outcome ConfirmCutover() {
  PrintNow("Cut over to Coppice? [y/N] ");
  std::string line;
  const bool answered = !std::getline(std::cin, line).fail();
  if (!answered || isatty(STDIN_FILENO) == 0) PrintNow("\n");  // no newline was echoed
  if (!answered) {
    return Error("no answer on standard input; pass --yes to cut over without confirmation");
  }
  if (Outcome failed = DropBom(line)) return failed;
  const std::string answer = absl::AsciiStrToLower(absl::StripAsciiWhitespace(line));
  if (answer == "y" || answer == "yes") return {};
  return Error("the cutover was not confirmed; nothing has changed");
}

class AttachStatusCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("direct-use", &direct_use_, "also measure what uses etcd directly; takes 2s");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!arguments.empty()) return BadArgs("attach status takes no argument");
    coppice::AttachStatusResponse status;
    if (Outcome failed = GetAttachStatus(context, direct_use_, status)) return failed;
    return context.printer.AttachStatus(status);
  }

 private:
  bool direct_use_ = false;
};

class AttachCutoverCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override {
    flags.Bool("yes", &yes_, "do not ask for confirmation");
    flags.Bool("force", &force_,
               "accept direct use of etcd, fewer than three voters, or an unknown quota");
  }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    if (!arguments.empty()) return BadArgs("attach cutover takes no argument");
    coppice::AttachStatusResponse status;
    if (Outcome failed = GetAttachStatus(context, /*survey=*/true, status)) return failed;
    if (status.mode() == coppice::AttachStatusResponse::OWN) {
      PrintNow("The cutover is already complete: the mode is own.\n");
      return {};
    }
    if (Outcome failed = CheckCutoverCanStart(status)) return failed;
    PrintNow(DirectUseText(status));
    if (Outcome failed = force_ ? Outcome() : CheckNoDirectUse(status)) return failed;
    if (!SurveyIsComplete(status)) {
      fmt::print(stderr, "Warning: the survey missed members of etcd, which may have clients\n");
    }
    PrintNow(
        "Warning: a fenced etcd still answers reads and keep-alives. A client that uses it\n"
        "directly would see stale data, and believe that it still holds its locks.\n"
        "Move every client to Coppice first.\n");
    if (Outcome failed = yes_ ? Outcome() : ConfirmCutover()) return failed;
    coppice::AttachCutoverRequest request;
    request.set_force(force_);
    if (Outcome failed = DriveCutover(context, request, status)) return failed;
    if (Outcome failed = CheckCutoverCompleted(status)) return failed;
    PrintNow("The cutover is complete: the mode is own.\n" + AfterCutoverText(status));
    return {};
  }

 private:
  bool yes_ = false;
  bool force_ = false;
};

Outcome RunAttachAbort(Context& context, const std::vector<std::string>& arguments) {
  if (!arguments.empty()) return BadArgs("attach abort takes no argument");
  coppice::AttachStatusResponse status;
  if (Outcome failed = GetAttachStatus(context, /*survey=*/false, status)) return failed;
  const bool pending = CutoverPending(status);
  if (pending) {
    coppice::AttachCutoverRequest request;
    request.set_abort(true);
    if (Outcome failed = DriveCutover(context, request, status)) return failed;
  }
  if (status.mode() == coppice::AttachStatusResponse::OWN) {
    return Error("the cutover is complete, and can no longer be aborted");
  }
  fmt::print("{}: the mode is {}.\n", pending ? "The cutover is aborted" : "No cutover is running",
             AttachModeName(status));
  if (!status.problem().empty()) fmt::print("Problem: {}\n", EscapeControls(status.problem()));
  return {};
}

}  // namespace

void AddAttachCommands(Commands& out) {
  AddCommand<AttachStatusCommand>(
      out, {"attach status", "", "Shows the attached etcd: mode, lag and last verified hash"});
  AddCommand<AttachCutoverCommand>(
      out, {"attach cutover", "",
            "Fences the attached etcd and lets Coppice take over; clients stay connected"});
  AddCommand(
      out,
      {"attach abort", "", "Aborts a running cutover, so that the cluster goes on following etcd"},
      RunAttachAbort);
}

}  // namespace coppice::ctl
