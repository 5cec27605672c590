#include "client/client.h"

#include <algorithm>

#include "client/cache_core.h"
#include "client/rpc_calls.h"

namespace coppice::client {
namespace {

CoreOptions CoreOptionsOf(const ClientOptions& options) {
  CoreOptions out;
  out.endpoints = options.endpoints.size();
  out.prefer = options.prefer;
  out.attempt_timeout = options.attempt_timeout;
  out.unreached_passes_max = options.unreached_passes_max;
  return out;
}

void ReadTrailer(const grpc::ClientContext& context, const char* name, std::string& out) {
  const auto& trailers = context.GetServerTrailingMetadata();
  const auto found = trailers.find(name);
  if (found != trailers.end()) out.assign(found->second.data(), found->second.size());
}

template <typename Ops>
bool ReadsOnly(const Ops& ops);
bool ReadsOnly(const etcdserverpb::TxnRequest& txn) {
  return ReadsOnly(txn.success()) && ReadsOnly(txn.failure());
}
template <typename Ops>
bool ReadsOnly(const Ops& ops) {
  return std::all_of(ops.begin(), ops.end(), [](const etcdserverpb::RequestOp& op) {
    return op.has_request_range() || (op.has_request_txn() && ReadsOnly(op.request_txn()));
  });
}

// Makes etcd serve a read-only transaction linearizably. Returns true if that took an extra range
// in the failure branch: etcd counts a transaction with only comparisons as serializable.
bool MakeLinearizable(etcdserverpb::TxnRequest& txn) {
  for (auto* ops : {txn.mutable_success(), txn.mutable_failure()}) {
    for (etcdserverpb::RequestOp& op : *ops) {
      if (op.has_request_range()) op.mutable_request_range()->set_serializable(false);
    }
  }
  if (!txn.success().empty() || !txn.failure().empty() || txn.compare().empty()) return false;
  etcdserverpb::RangeRequest& range = *txn.add_failure()->mutable_request_range();
  range.set_key(txn.compare(0).key());
  range.set_count_only(true);
  return true;
}

// Returns the options for repeating a call that began at `begun`, within its timeout.
CallOptions WithTimeLeft(CallOptions options, Micros default_timeout, Time begun) {
  options.timeout = options.timeout.value_or(default_timeout) - (Now() - begun);
  return options;
}

Result<etcdserverpb::RangeResponse> ResultOfHit(CacheHit hit) {
  Result<etcdserverpb::RangeResponse> result;
  result.reached = true;
  result.served.consistency = "cache";
  result.served.staleness = std::to_string(hit.staleness) + "us";
  result.reply = std::move(hit.reply);
  return result;
}

}  // namespace

Client::Client(const ClientOptions& options)
    : options_(options),
      driver_(CoreOptionsOf(options), options.endpoints, options.tls, options.credentials),
      caches_(options, driver_, [this](const CallOptions& how, const Caches::Attempt& attempt) {
        const auto call = [&](const Stubs& stubs, grpc::ClientContext& context, ReplyHeader&) {
          return attempt(stubs, context);
        };
        return Run(Kind::kRead, how, call).status;
      }) {}

Status Client::WaitForCache(const std::string& prefix, const CallOptions& options) {
  const Time deadline = DeadlineOf({.timeout = options.timeout.value_or(options_.timeout)});
  return caches_.Wait(prefix, deadline, options.stop);
}

std::vector<std::string> Client::endpoints() const {
  return options_.endpoints;
}

CallResult Client::Run(Kind kind, const CallOptions& options, const Attempt& attempt) {
  if (options.stop.stop_requested()) {
    return {Outcome::kNotDone, MakeStatus(StatusCode::kCancelled, "context canceled")};
  }
  Mailbox mailbox;
  CallResult result;
  Begin begin;
  begin.kind = kind;
  begin.deadline = Now() + options.timeout.value_or(options_.timeout);
  begin.options = options;
  driver_.Start(begin, mailbox);
  const std::stop_callback cancel(options.stop, [&] { driver_.Put(CancelRequest{mailbox.id}); });
  while (true) {
    const Effect effect = driver_.Take(mailbox);
    if (const auto* send = std::get_if<Send>(&effect)) {
      RunAttempt(*send, mailbox, attempt, result);
    } else if (const auto* finish = std::get_if<Finish>(&effect)) {
      // The core cannot know that the deadline passed before the call itself was sent.
      result.outcome = result.login_failed ? Outcome::kNotDone : finish->outcome;
      result.status = result.login_failed ? BlameLogin(finish->status) : finish->status;
      return result;
    }
  }
}

void Client::RunAttempt(const Send& send, Mailbox& mailbox, const Attempt& attempt,
                        CallResult& result) {
  const Stubs& stubs = driver_.stubs(send.endpoint);
  result.login_failed = false;
  const Micros left = send.deadline == kNever ? kNever : send.deadline - Now();
  if (!stubs.Connected(std::min(options_.dial_timeout, left))) {
    return driver_.Put(NotConnected(send, stubs));
  }
  result.reached = true;
  const std::optional<Token> token = driver_.TokenFor(send, mailbox);
  result.login_failed = !token;
  if (!token) return;
  grpc::ClientContext context;
  Prepare(send, context, *token);
  ReplyHeader header;
  driver_.SetRunning(mailbox, &context);
  const grpc::Status status = attempt(stubs, context, header);
  driver_.SetRunning(mailbox, nullptr);
  if (!status.ok()) return driver_.Fail(FailedBy(send, status, stubs), *token);
  const SessionRevision session = driver_.CheckCluster(send, mailbox, *token, header.cluster_id);
  if (header.read_keys) {
    const Status met = CheckMinRevision(send.metadata, header, session);
    if (!met.ok()) return driver_.Put(Failed{send.id, send.attempt, met});
  }
  ReadTrailer(context, "coppice-served-by", result.served.by);
  ReadTrailer(context, "coppice-served-consistency", result.served.consistency);
  ReadTrailer(context, "coppice-staleness", result.served.staleness);
  driver_.Put(Answered{send.id, send.attempt, header});
}

Result<etcdserverpb::RangeResponse> Client::Range(const etcdserverpb::RangeRequest& request,
                                                  const CallOptions& options) {
  if (!caches_.empty()) {
    if (auto hit = caches_.Read(request, options)) return ResultOfHit(std::move(*hit));
  }
  const auto send = [this](const etcdserverpb::RangeRequest& range, const CallOptions& how) {
    return Call<etcdserverpb::RangeResponse>(
        Kind::kRead, how,
        [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
          return stubs.kv->Range(&context, range, &reply);
        },
        range);
  };
  const Time begun = Now();
  auto result = send(request, options);
  if (!IsBehindMinRevision(result.status) || !request.serializable() || !options.retry) {
    return result;
  }
  etcdserverpb::RangeRequest linearizable = request;
  linearizable.set_serializable(false);
  return send(linearizable, WithTimeLeft(options, options_.timeout, begun));
}

Result<etcdserverpb::PutResponse> Client::Put(const etcdserverpb::PutRequest& request,
                                              const CallOptions& options) {
  return Call<etcdserverpb::PutResponse>(
      Kind::kMutation, options,
      [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
        return stubs.kv->Put(&context, request, &reply);
      },
      request);
}

Result<etcdserverpb::DeleteRangeResponse> Client::DeleteRange(
    const etcdserverpb::DeleteRangeRequest& request, const CallOptions& options) {
  return Call<etcdserverpb::DeleteRangeResponse>(
      Kind::kMutation, options,
      [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
        return stubs.kv->DeleteRange(&context, request, &reply);
      },
      request);
}

Result<etcdserverpb::TxnResponse> Client::Txn(const etcdserverpb::TxnRequest& request,
                                              const CallOptions& options) {
  const auto send = [this](const etcdserverpb::TxnRequest& txn, const CallOptions& how) {
    return Call<etcdserverpb::TxnResponse>(
        ReadsOnly(txn) ? Kind::kRead : Kind::kMutation, how,
        [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
          return stubs.kv->Txn(&context, txn, &reply);
        },
        txn);
  };
  const Time begun = Now();
  auto result = send(request, options);
  if (!IsBehindMinRevision(result.status) || !options.retry) return result;
  etcdserverpb::TxnRequest linearizable = request;
  const bool padded = MakeLinearizable(linearizable);
  result = send(linearizable, WithTimeLeft(options, options_.timeout, begun));
  if (padded) result.reply.clear_responses();
  return result;
}

Result<etcdserverpb::CompactionResponse> Client::Compact(
    const etcdserverpb::CompactionRequest& request, const CallOptions& options) {
  return Call<etcdserverpb::CompactionResponse>(
      Kind::kMutation, options, [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
        return stubs.kv->Compact(&context, request, &reply);
      });
}

Result<std::string> Client::LogIn(const CallOptions& options) {
  Result<std::string> result;
  // An attempt gets a token before it runs, so an empty call is enough.
  static_cast<CallResult&>(result) =
      Run(Kind::kRead, options, [&](const Stubs&, grpc::ClientContext&, ReplyHeader&) {
        const std::optional<Token> token = driver_.token();
        if (!token) return grpc::Status(grpc::StatusCode::UNAVAILABLE, "the new token was refused");
        result.reply = token->text;
        return grpc::Status::OK;
      });
  return result;
}

Result<RevisionAtResponse> Client::RevisionAt(const RevisionAtRequest& request,
                                              const CallOptions& options) {
  return Call<RevisionAtResponse>(
      Kind::kRead, options, [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
        return stubs.admin->RevisionAt(&context, request, &reply);
      });
}

Result<StampsResponse> Client::Stamps(const StampsRequest& request, const CallOptions& options) {
  return Call<StampsResponse>(Kind::kRead, options,
                              [&](const Stubs& stubs, grpc::ClientContext& context, auto& reply) {
                                return stubs.admin->Stamps(&context, request, &reply);
                              });
}

std::unique_ptr<Watcher> Client::Watch(const etcdserverpb::WatchCreateRequest& create,
                                       const CallOptions& options) {
  return std::make_unique<Watcher>(driver_, create, options, options_.dial_timeout,
                                   caches_.empty() ? nullptr : &caches_);
}

}  // namespace coppice::client
