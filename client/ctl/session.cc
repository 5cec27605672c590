#include "client/ctl/session.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <tuple>

#include "client/ctl/text.h"
#include "client/ctl/tls_probe.h"
#include "common/base/pem_text.h"
#include "common/base/printable.h"
#include "common/io/settings_file.h"
#include "common/process/flags/flag_values.h"

namespace coppice::ctl {
namespace {

constexpr Micros kTlsProbeMax = 5 * kSecond;

// "NAME (ID)", or only the ID if the name cannot be had in time.
std::string NodeLabel(client::Client& client, const std::string& hex_id, Micros timeout) {
  if (hex_id == client::Served().by) return hex_id;  // the server is not Coppice
  const auto cluster = client.Call<coppice::ClusterStatusResponse>(
      Kind::kRead, {.in_session = false, .timeout = timeout, .retry = false},
      Unary(&AdminStub::ClusterStatus));
  for (const coppice::Node& node : cluster.reply.nodes()) {
    if (fmt::format("{:x}", node.id()) != hex_id || node.name().empty()) continue;
    const bool printable = std::all_of(node.name().begin(), node.name().end(),
                                       [](char c) { return c > ' ' && c <= '~'; });
    return fmt::format("{} ({})", printable ? node.name() : Quote(node.name()), hex_id);
  }
  return hex_id;
}

Outcome CheckMessageSize(const google::protobuf::MessageLite& message, std::int64_t bytes_max,
                         std::string_view what, std::string_view flag) {
  if (bytes_max <= 0) return {};
  const auto bytes = static_cast<std::int64_t>(message.ByteSizeLong());
  if (bytes <= bytes_max) return {};
  return Error(fmt::format("the {} has {} bytes, more than {}={}", what, bytes, flag, bytes_max));
}

}  // namespace

Outcome ReadTls(Options& options) {
  client::Tls& tls = options.tls;
  for (const auto& [flag, path, text] : {std::tuple("--cacert", &options.cacert, &tls.authorities),
                                         std::tuple("--cert", &options.cert, &tls.certificate),
                                         std::tuple("--key", &options.key, &tls.key)}) {
    if (path->empty()) continue;
    const StatusOr<std::string> bytes = io::ReadSettingsFile(*path);
    if (!bytes.ok()) return BadArgs(fmt::format("{}: {}", flag, MessageOf(bytes.status())));
    *text = NormalizePem(*bytes);
    if (text->empty()) return BadArgs(fmt::format("{}: {} is empty", flag, *path));
  }
  if (options.cert.empty() != options.key.empty()) {
    return BadArgs("--cert and --key go together: give both or none");
  }
  tls.check_servers = !options.any_server;
  tls.always = !options.plain || !options.cacert.empty() || !options.cert.empty();
  return {};
}

Outcome CheckEndpoints(std::string_view list) {
  for (const std::string& endpoint : process::SplitListValue(list)) {
    const bool is_socket = endpoint.starts_with("unix:") || endpoint.starts_with("unixs:") ||
                           endpoint.starts_with("unix-abstract:");
    if (is_socket || endpoint.find('@') == std::string::npos) continue;
    // A password may contain a comma, so the whole list is redacted.
    return BadArgs(
        fmt::format("{}: an endpoint takes no user name or password; give them in "
                    "--user, or in --dest-user for a mirror's destination",
                    Quote(WithoutPassword(list))));
  }
  return {};
}

Session::Session(const Options& options)
    : options_(options),
      endpoints_(process::SplitListValue(options.endpoints)),
      client_(OptionsFor(endpoints_)) {}

client::ClientOptions Session::OptionsFor(std::vector<std::string> endpoints) const {
  client::ClientOptions out;
  out.endpoints = std::move(endpoints);
  out.tls = options_.tls;
  out.credentials = options_.credentials;
  out.prefer = client::Prefer::kInOrder;
  out.dial_timeout = options_.dial_timeout;
  out.timeout = options_.command_timeout;
  out.unreached_passes_max = 1;
  return out;
}

client::CallOptions Session::AsFlagsSay() const {
  client::CallOptions out;
  const auto add = [&out](const char* name, const std::string& value) {
    if (!value.empty()) out.metadata.emplace_back(name, value);
  };
  add("coppice-consistency", options_.consistency);
  add("coppice-max-staleness", options_.max_staleness);
  add("coppice-min-revision", options_.min_revision);
  if (options_.show_served && options_.min_revision.empty()) {
    // Any coppice-* metadata asks for the trailers, and this one asks for nothing else.
    add("coppice-min-revision", "0");
  }
  return out;
}

Outcome Session::CheckRequestSize(const google::protobuf::MessageLite& request) const {
  return CheckMessageSize(request, options_.request_bytes_max, "request", "--max-request-bytes");
}

Outcome Session::CheckReplySize(const google::protobuf::MessageLite& reply) const {
  return CheckMessageSize(reply, options_.reply_bytes_max, "response", "--max-recv-bytes");
}

void Session::ShowServed(client::Client& client, const client::CallResult& result) const {
  if (!options_.show_served) return;
  fmt::print(stderr, "served by {}, consistency {}, staleness {}\n",
             NodeLabel(client, result.served.by, options_.dial_timeout), result.served.consistency,
             result.served.staleness);
}

Outcome Session::Report(const client::CallResult& result) const {
  if (result.ok()) {
    ShowServed(client_, result);
    return {};
  }
  // The client refuses some calls before it connects.
  if (!result.reached && !absl::IsInvalidArgument(result.status)) return Unreachable();
  if (!result.login_failed) return Failure{kExitError, Explain(result.status)};
  // etcdctl logs in while it connects, hence the exit status.
  Failure failure{kExitBadConnection, Explain(result.status)};
  const StatusCode code = result.status.code();
  if (code == StatusCode::kDeadlineExceeded || code == StatusCode::kUnavailable) {
    failure.message += kLoginNeedsQuorum;
  }
  return failure;
}

Outcome Session::ReportLogin(const client::CallResult& result, std::string_view instead) const {
  Outcome failed = Report(result);
  if (failed && failed->message.ends_with(kLoginNeedsQuorum)) {
    failed->message += fmt::format(", or {}", instead);
  }
  return failed;
}

Outcome Session::Report(const client::Watcher& watcher) const {
  return Report({.outcome = client::Outcome::kNotDone,
                 .status = watcher.status(),
                 .reached = watcher.reached(),
                 .login_failed = watcher.login_failed()});
}

Outcome Session::Unreachable() const {
  if (endpoints_.empty()) return Failure{kExitBadConnection, "--endpoints names none"};
  const std::vector<std::string> faults =
      FindTlsFaults(endpoints_, options_.tls, std::min(options_.dial_timeout, kTlsProbeMax));
  std::string causes;
  for (std::size_t i = 0; i < faults.size(); ++i) {
    if (faults[i].empty()) continue;
    causes += faults.size() == 1 ? " " : fmt::format("\n  {}: ", endpoints_[i]);
    causes += faults[i];
  }
  const double seconds = static_cast<double>(options_.dial_timeout) / static_cast<double>(kSecond);
  return Failure{
      kExitBadConnection,
      fmt::format("cannot connect to any of {}{}", options_.endpoints,
                  causes.empty() ? fmt::format(" within {:g}s; is the server running?", seconds)
                                 : ":" + causes)};
}

Status Session::WhyUnreached(const std::string& endpoint, Time dialed_at) const {
  // A TLS fault ends the dial early. A silent endpoint would only be awaited twice.
  if (client::Now() - dialed_at < std::min(options_.dial_timeout, options_.command_timeout)) {
    const std::string fault =
        FindTlsFaults({endpoint}, options_.tls, std::min(options_.dial_timeout, kTlsProbeMax))[0];
    if (!fault.empty()) return MakeStatus(StatusCode::kUnavailable, fault);
  }
  return MakeStatus(StatusCode::kDeadlineExceeded, "cannot connect");  // as etcdctl says it
}

bool IsRefusedInNamespace(const Status& status) {
  return MessageOf(status).find("this listener has a namespace") != std::string_view::npos;
}

std::string CancelReason(const etcdserverpb::WatchResponse& reply) {
  if (!reply.cancel_reason().empty()) return reply.cancel_reason();
  return reply.compact_revision() != 0 ? "etcdserver: mvcc: required revision has been compacted"
                                       : "etcdserver: mvcc: required revision is a future revision";
}

std::string Explain(const Status& status) {
  const std::string message(MessageOf(status));
  switch (status.code()) {
    case StatusCode::kDeadlineExceeded:
      // etcdctl says the same, whether client or server ran out of time.
      return "context deadline exceeded";
    case StatusCode::kUnimplemented:
      return message.empty() ? "the server does not have this call" : message;
    default:
      return message.empty() ? fmt::format("gRPC code {}", static_cast<int>(status.code()))
                             : message;
  }
}

}  // namespace coppice::ctl
