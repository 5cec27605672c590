#include "client/rpc_calls.h"

#include <algorithm>
#include <utility>

#include "client/retry.h"

namespace coppice::client {
namespace {

// Longer timeouts would overflow gRPC's deadline, which counts nanoseconds.
constexpr Micros kCallTimeoutMax = 20LL * 365 * 24 * 3600 * kSecond;

template <typename Reply, typename Fn, typename Request = AnyKeys>
StatusOr<Reply> Repeat(Client& client, const CallOptions& options, Attempts& attempts, Fn call,
                       const Request& request = {}) {
  auto result = client.Call<Reply>(
      Kind::kRead, RequireLeader(options),
      [&](const Stubs& stubs, grpc::ClientContext& context, Reply& reply) {
        attempts.sent_at = Now();
        attempts.endpoint = stubs.endpoint;
        grpc::Status status = call(stubs, context, reply);
        if (status.ok()) {
          attempts.answered = true;
        } else if (Judge(Kind::kMutation, FailedBy({}, status, stubs)) == Verdict::kFinishUnknown) {
          attempts.uncertain = true;
        }
        return status;
      },
      request);
  if (!result.ok()) return result.status;
  return std::move(result.reply);
}

}  // namespace

StatusOr<Lease> GrantLease(Client& client, std::int64_t ttl_s, const CallOptions& options,
                           Attempts& attempts) {
  if (ttl_s <= 0) {
    return MakeStatus(StatusCode::kInvalidArgument, "the lease TTL must be at least 1 second");
  }
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(ttl_s);
  const auto reply = Repeat<etcdserverpb::LeaseGrantResponse>(
      client, options, attempts, [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.lease->LeaseGrant(&context, request, &out);
      });
  if (!reply.ok()) return reply.status();
  return Lease{reply->id(), reply->ttl()};
}

StatusOr<Lease> RenewLease(Client& client, LeaseId id, const CallOptions& options,
                           Attempts& attempts) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(id);
  const auto reply = Repeat<etcdserverpb::LeaseKeepAliveResponse>(
      client, options, attempts, [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        const auto stream = stubs.lease->LeaseKeepAlive(&context);
        stream->Write(request);  // A failure shows in Read.
        const bool answered = stream->Read(&out);
        stream->WritesDone();
        grpc::Status status = stream->Finish();
        if (answered) return grpc::Status();
        if (!status.ok()) return status;
        return grpc::Status(grpc::StatusCode::UNAVAILABLE, "the server closed the stream");
      });
  if (!reply.ok()) return reply.status();
  if (reply->ttl() <= 0) return LeaseNotFound();
  return Lease{id, reply->ttl()};
}

Status RevokeLease(Client& client, LeaseId id, const CallOptions& options) {
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(id);
  Attempts attempts;
  const auto reply = Repeat<etcdserverpb::LeaseRevokeResponse>(
      client, options, attempts, [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.lease->LeaseRevoke(&context, request, &out);
      });
  const bool revoked_earlier = attempts.uncertain && reply.status().code() == StatusCode::kNotFound;
  return revoked_earlier ? OkStatus() : reply.status();
}

StatusOr<etcdserverpb::TxnResponse> RepeatableTxn(Client& client,
                                                  const etcdserverpb::TxnRequest& txn,
                                                  const CallOptions& options, Attempts& attempts) {
  return Repeat<etcdserverpb::TxnResponse>(
      client, options, attempts,
      [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.kv->Txn(&context, txn, &out);
      },
      txn);
}

Status DeleteKey(Client& client, const std::string& key, const CallOptions& options,
                 Attempts& attempts) {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key(key);
  const auto reply = Repeat<etcdserverpb::DeleteRangeResponse>(
      client, options, attempts,
      [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.kv->DeleteRange(&context, request, &out);
      },
      request);
  return reply.status();
}

CallOptions RequireLeader(CallOptions options) {
  options.metadata.emplace_back("hasleader", "true");
  return options;
}

CallOptions LinearizableRead(CallOptions options) {
  options.mode = ReadMode::kLinearizable;
  options.max_staleness.reset();
  return RequireLeader(std::move(options));
}

Status LeaseNotFound() {
  return MakeStatus(StatusCode::kNotFound, "etcdserver: requested lease not found");
}

Time DeadlineOf(const WaitOptions& options) {
  if (!options.timeout) return kNever;
  return Now() + std::clamp<Micros>(*options.timeout, 0, kCallTimeoutMax);
}

CallOptions CallUntil(Time deadline, const std::stop_token& stop) {
  return {.timeout = std::min(deadline - Now(), kCallTimeoutMax), .stop = stop};
}

std::string QueueBegin(const std::string& name) {
  return name + '/';
}

std::string QueueEnd(const std::string& name) {
  return name + static_cast<char>('/' + 1);
}

etcdserverpb::RangeRequest QueueHead(const std::string& name) {
  etcdserverpb::RangeRequest range;
  range.set_key(QueueBegin(name));
  range.set_range_end(QueueEnd(name));
  range.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  range.set_sort_order(etcdserverpb::RangeRequest::ASCEND);
  range.set_limit(1);
  return range;
}

}  // namespace coppice::client
