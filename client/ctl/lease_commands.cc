#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <thread>
#include <variant>

#include "client/ctl/command.h"
#include "client/ctl/requests.h"
#include "client/ctl/text.h"
#include "client/retry.h"
#include "common/base/coding.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

using client::KeepAlive;
using Renewal = client::Result<etcdserverpb::LeaseKeepAliveResponse>;

Outcome IdOf(const std::vector<std::string>& arguments, std::string_view command,
             std::int64_t& id) {
  if (arguments.size() != 1) {
    return BadArgs(fmt::format("lease {} command needs lease ID as argument", command));
  }
  if (ParseLease(arguments[0], id)) return {};
  return BadArgs(
      fmt::format("bad lease ID arg (strconv.ParseInt: parsing {}: invalid syntax), "
                  "expecting ID in Hex",
                  Quote(arguments[0])));
}

// etcdctl exits with status 2 when it cannot query or renew a lease, whatever the cause.
Failure LeaseFailure(const Failure& failure) {
  return {kExitBadConnection, failure.message};
}

Outcome RunLeaseGrant(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("lease grant command needs TTL argument");
  const std::string_view text = process::TrimValue(arguments[0]);
  std::int64_t ttl = 0;
  if (!ParseWhole(text, 10, ttl)) {
    return BadArgs(
        fmt::format("bad TTL (strconv.ParseInt: parsing {}: invalid syntax)", Quote(text)));
  }
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(ttl);
  etcdserverpb::LeaseGrantResponse reply;
  if (Outcome failed =
          context.session.Call(Kind::kMutation, reply, Unary(&LeaseStub::LeaseGrant, request))) {
    if (failed->code == kExitBadConnection) return failed;
    return Error(fmt::format("failed to grant lease ({})", failed->message));
  }
  return context.printer.LeaseGrant(reply);
}

Outcome RunLeaseRevoke(Context& context, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return BadArgs("lease revoke command needs 1 argument");
  std::int64_t id = 0;
  if (Outcome failed = IdOf(arguments, "revoke", id)) return failed;
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(id);
  etcdserverpb::LeaseRevokeResponse reply;
  if (Outcome failed =
          context.session.Call(Kind::kMutation, reply, Unary(&LeaseStub::LeaseRevoke, request))) {
    if (failed->code == kExitBadConnection) return failed;
    return Error(fmt::format("failed to revoke lease ({})", failed->message));
  }
  return context.printer.LeaseRevoke(id, reply);
}

class TimeToLiveCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags.Bool("keys", &keys_, "get its keys too"); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    etcdserverpb::LeaseTimeToLiveRequest request;
    std::int64_t id = 0;
    if (Outcome failed = IdOf(arguments, "timetolive", id)) return failed;
    request.set_id(id);
    request.set_keys(keys_);
    etcdserverpb::LeaseTimeToLiveResponse reply;
    if (Outcome failed =
            context.session.Call(Kind::kRead, reply, Unary(&LeaseStub::LeaseTimeToLive, request))) {
      return LeaseFailure(*failed);
    }
    return context.printer.LeaseTimeToLive(reply, keys_);
  }

 private:
  bool keys_ = false;
};

Outcome RunLeaseList(Context& context, const std::vector<std::string>&) {
  etcdserverpb::LeaseLeasesResponse reply;
  if (Outcome failed = context.session.Call(Kind::kRead, reply, Unary(&LeaseStub::LeaseLeases))) {
    return LeaseFailure(*failed);
  }
  return context.printer.Leases(reply);
}

// Renews a lease once, on a stream of its own, and updates `start`. A TTL of 0 means it is gone.
Renewal RenewLease(Session& session, std::int64_t id, const client::CallOptions& options,
                   KeepAlive::Start& start) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(id);
  return session.client().Call<etcdserverpb::LeaseKeepAliveResponse>(
      Kind::kRead, options, [&](const Stubs& stubs, grpc::ClientContext& call, auto& out) {
        start = LeaseStart(session, stubs);
        const auto stream = stubs.lease->LeaseKeepAlive(&call);
        const bool answered = stream->Write(request) && stream->WritesDone() && stream->Read(&out);
        start.ttl_s = out.ttl();
        etcdserverpb::LeaseKeepAliveResponse rest;
        while (answered && stream->Read(&rest)) {
        }
        const grpc::Status status = stream->Finish();
        const bool early = status.ok() && !answered;
        return early ? grpc::Status(grpc::StatusCode::UNAVAILABLE, "the stream ended early")
                     : status;
      });
}

// Waits until the renewal after `start` is due, and retries it through outages.
Renewal RenewWhenDue(Session& session, std::int64_t id, KeepAlive::Start& start) {
  KeepAlive schedule(start, Rng(static_cast<std::uint64_t>(id)));
  while (schedule.Check(client::Now()).ok()) {
    std::this_thread::sleep_for(std::chrono::microseconds(schedule.NextDeadline() - client::Now()));
    const KeepAlive::Action action = schedule.Step(client::Now(), KeepAlive::Tick{});
    const auto* attempt = std::get_if<KeepAlive::Renew>(&action);
    if (attempt == nullptr) continue;
    client::CallOptions options = session.AsFlagsSay();
    options.endpoint = attempt->endpoint;
    options.timeout = attempt->deadline - client::Now();
    options.retry = false;
    Renewal renewal = RenewLease(session, id, options, start);
    // Like a watch, it outlives every error but a rejection of the user or the request.
    const client::Verdict verdict = client::Judge(Kind::kWatch, {.status = renewal.status});
    if (renewal.ok() || verdict != client::Verdict::kRepeat) return renewal;
    schedule.Step(client::Now(), KeepAlive::RenewalFailed{renewal.status});
  }
  // A lease outlasts its TTL during an election, so a last attempt gets the whole command timeout.
  return RenewLease(session, id, session.AsFlagsSay(), start);
}

class KeepAliveCommand final : public Command {
 public:
  void AddFlags(FlagSet& flags) override { flags.Bool("once", &once_, "renew it once and end"); }
  Outcome Run(Context& context, const std::vector<std::string>& arguments) override {
    std::int64_t id = 0;
    if (Outcome failed = IdOf(arguments, "keep-alive", id)) return failed;
    Session& session = context.session;
    KeepAlive::Start start;
    Renewal renewal = RenewLease(session, id, session.AsFlagsSay(), start);
    for (;;) {
      const auto& reply = renewal.reply;
      if (Outcome failed = session.Report(renewal)) return LeaseFailure(*failed);
      if (Outcome failed = session.CheckReplySize(reply)) return LeaseFailure(*failed);
      if (reply.ttl() <= 0) break;
      if (Outcome failed = context.printer.LeaseKeepAlive(reply); failed || once_) return failed;
      std::fflush(stdout);
      renewal = RenewWhenDue(session, id, start);
    }
    if (once_) return Failure{kExitBadConnection, "etcdserver: requested lease not found"};
    if (context.options.write_out == "simple") {
      fmt::print("lease {:016x} expired or revoked.\n", static_cast<std::uint64_t>(id));
    }
    return {};
  }

 private:
  bool once_ = false;
};

}  // namespace

KeepAlive::Start LeaseStart(const Session& session, const Stubs& stubs) {
  const std::vector<std::string>& endpoints = session.endpoints();
  const auto used = std::find(endpoints.begin(), endpoints.end(), stubs.endpoint);
  return {.sent_at = client::Now(),
          .endpoint = static_cast<std::size_t>(used - endpoints.begin()),
          .endpoints = endpoints.size()};
}

void AddLeaseCommands(Commands& out) {
  AddCommand(out, {"lease grant", "<ttl in seconds>", "Creates a lease"}, RunLeaseGrant);
  AddCommand(out, {"lease revoke", "<lease id>", "Ends a lease and deletes its keys"},
             RunLeaseRevoke);
  AddCommand<TimeToLiveCommand>(
      out, {"lease timetolive", "<lease id>", "Says how much time a lease has left"});
  AddCommand(out, {"lease list", "", "Lists all leases"}, RunLeaseList);
  AddCommand<KeepAliveCommand>(
      out, {"lease keep-alive", "<lease id>", "Renews a lease, until it is gone"});
}

}  // namespace coppice::ctl
