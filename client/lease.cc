#include "client/lease.h"

#include "client/rpc_calls.h"

namespace coppice::client {
namespace {

StatusOr<LeaseInfo> QueryLease(Client& client, LeaseId id, bool keys, const CallOptions& options) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  const auto result = client.Call<etcdserverpb::LeaseTimeToLiveResponse>(
      Kind::kRead, RequireLeader(options),
      [&](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.lease->LeaseTimeToLive(&context, request, &out);
      },
      request);
  if (!result.ok()) return result.status;
  const auto& reply = result.reply;
  if (reply.ttl() < 0) return LeaseNotFound();
  return LeaseInfo{reply.ttl(), reply.grantedttl(), {reply.keys().begin(), reply.keys().end()}};
}

}  // namespace

StatusOr<Lease> Leases::Grant(std::int64_t ttl_s, const CallOptions& options) {
  Attempts attempts;
  return GrantLease(client_, ttl_s, options, attempts);
}

Status Leases::Revoke(LeaseId id, const CallOptions& options) {
  return RevokeLease(client_, id, options);
}

StatusOr<Lease> Leases::KeepAliveOnce(LeaseId id, const CallOptions& options) {
  Attempts attempts;
  return RenewLease(client_, id, options, attempts);
}

StatusOr<LeaseInfo> Leases::TimeToLive(LeaseId id, const CallOptions& options) {
  return QueryLease(client_, id, /*keys=*/false, options);
}

StatusOr<LeaseInfo> Leases::TimeToLiveWithKeys(LeaseId id, const CallOptions& options) {
  return QueryLease(client_, id, /*keys=*/true, options);
}

StatusOr<std::vector<LeaseId>> Leases::List(const CallOptions& options) {
  const auto result = client_.Call<etcdserverpb::LeaseLeasesResponse>(
      Kind::kRead, RequireLeader(options),
      [](const Stubs& stubs, grpc::ClientContext& context, auto& out) {
        return stubs.lease->LeaseLeases(&context, {}, &out);
      });
  if (!result.ok()) return result.status;
  std::vector<LeaseId> ids;
  for (const auto& lease : result.reply.leases()) ids.push_back(lease.id());
  return ids;
}

}  // namespace coppice::client
