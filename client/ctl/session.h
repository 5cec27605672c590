#pragma once

#include <string>
#include <utility>
#include <vector>

#include "client/client.h"
#include "client/ctl/exit.h"
#include "client/ctl/unary.h"
#include "common/base/time.h"

namespace coppice::ctl {

// Ends the message of a login that got no verdict.
constexpr std::string_view kLoginNeedsQuorum =
    "\nThe login did not complete. A login needs a quorum. Without one, use a client certificate";

// What every command shares.
struct Options {
  std::string endpoints = "127.0.0.1:2379";
  Micros dial_timeout = 2 * kSecond;
  Micros command_timeout = 5 * kSecond;
  Micros keepalive_time = 10 * kSecond;  // 0: never probe
  Micros keepalive_timeout = 6 * kSecond;
  std::int64_t request_bytes_max = 0;  // 0: no limit
  std::int64_t reply_bytes_max = 0;    // 0: no limit
  std::string discovery_domain;
  std::string discovery_service;
  bool insecure_discovery = true;
  bool debug = false;
  bool help = false;
  std::string write_out = "simple";
  bool hex = false;
  bool command_timeout_given = false;  // on the command line
  bool show_served = false;
  // As docs/using/consistency.md says; empty: not sent. The server checks them.
  std::string consistency;
  std::string max_staleness;
  std::string min_revision;
  // As etcdctl's; files are in PEM.
  std::string cacert;
  std::string cert;
  std::string key;
  bool any_server = false;
  bool plain = true;  // where the endpoint does not say
  client::Tls tls{};  // what ReadTls makes of these
  client::Credentials credentials{};
};

using client::Kind;
using client::Stubs;

// Reads the files that the flags of TLS name.
Outcome ReadTls(Options& options);

// Refuses a list of endpoints that has a user name or password, without showing those.
Outcome CheckEndpoints(std::string_view list);

// The client library as a command line wants it: endpoints in the order given, an error at once
// when none can be reached, metadata from the flags. Thread: one; calls block.
class Session {
 public:
  explicit Session(const Options& options);

  const std::vector<std::string>& endpoints() const { return endpoints_; }
  client::Client& client() { return client_; }

  // The metadata of the consistency flags.
  client::CallOptions AsFlagsSay() const;
  // What to tell the user of a call that ended. Prints the reply's coppice-* trailers on stderr, if
  // --show-served asks for it.
  Outcome Report(const client::CallResult& result) const;
  // Names the TLS fault of each endpoint that has one.
  Outcome Unreachable() const;
  // What to tell the user of a watch that ended without the server's cancel.
  Outcome Report(const client::Watcher& watcher) const;
  // Reports a failed login. If the quorum may be lost, it adds what to do `instead`.
  Outcome ReportLogin(const client::CallResult& result, std::string_view instead) const;
  // For a separate client with this session's TLS settings, credentials and timeouts.
  client::ClientOptions OptionsFor(std::vector<std::string> endpoints) const;

  // These apply --max-request-bytes and --max-recv-bytes.
  Outcome CheckRequestSize(const google::protobuf::MessageLite& request) const;
  Outcome CheckReplySize(const google::protobuf::MessageLite& reply) const;

  // `method` is one of the client's key-value calls.
  template <typename Request, typename Reply>
  Outcome Send(client::Result<Reply> (client::Client::*method)(const Request&,
                                                               const client::CallOptions&),
               const Request& request, Reply& reply) {
    if (Outcome failed = CheckRequestSize(request)) return failed;
    auto result = (client_.*method)(request, AsFlagsSay());
    reply = std::move(result.reply);
    if (Outcome failed = Report(result)) return failed;
    return CheckReplySize(reply);
  }
  // `call` as Client::Call has it. To whoever is there.
  template <typename Reply, typename Fn>
  Outcome Call(Kind kind, Reply& reply, Fn&& call) {
    auto result = client_.Call<Reply>(kind, AsFlagsSay(), std::forward<Fn>(call));
    reply = std::move(result.reply);
    if (Outcome failed = Report(result)) return failed;
    return CheckReplySize(reply);
  }
  // Also says whether the server lacks the method.
  template <typename Reply, typename Fn>
  Outcome Call(Kind kind, Reply& reply, const Fn& call, bool& unimplemented) {
    return Call(kind, reply, [&](const Stubs& stubs, grpc::ClientContext& attempt, Reply& out) {
      grpc::Status status = call(stubs, attempt, out);
      unimplemented = status.error_code() == grpc::StatusCode::UNIMPLEMENTED;
      return status;
    });
  }
  // To this endpoint alone, which need not be one of endpoints(). Thread: any.
  template <typename Reply, typename Fn>
  client::CallResult CallAt(const std::string& endpoint, Kind kind, Reply& reply, Fn&& call) const {
    const Time begun = client::Now();
    client::Client one(OptionsFor({endpoint}));
    auto result = one.Call<Reply>(kind, AsFlagsSay(), std::forward<Fn>(call));
    reply = std::move(result.reply);
    if (result.ok()) ShowServed(one, result);
    if (!result.ok() && !result.reached) result.status = WhyUnreached(endpoint, begun);
    return static_cast<const client::CallResult&>(result);
  }
  template <typename Reply, typename Fn>
  Status CallAt(const std::string& endpoint, Reply& reply, Fn&& call) const {
    return CallAt(endpoint, Kind::kRead, reply, std::forward<Fn>(call)).status;
  }

 private:
  // Asks `client` for the serving node's name.
  void ShowServed(client::Client& client, const client::CallResult& result) const;
  Status WhyUnreached(const std::string& endpoint, Time dialed_at) const;

  const Options& options_;
  std::vector<std::string> endpoints_;
  mutable client::Client client_;
};

// etcd's message for the user; what etcdctl says where gRPC has words of its own.
std::string Explain(const Status& status);
// Whether a call was refused because the listener has a namespace.
bool IsRefusedInNamespace(const Status& status);
// Why the server has ended a watch.
std::string CancelReason(const etcdserverpb::WatchResponse& reply);

}  // namespace coppice::ctl
