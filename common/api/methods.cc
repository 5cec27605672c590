#include "common/api/methods.h"

#include <array>
#include <string>

namespace coppice::api {
namespace {

constexpr MethodInfo Read(Method method, std::string_view path) {
  return {.method = method,
          .path = path,
          .to_node = true,
          .timeout = kDefaultTimeout,
          .retry_safe = true};
}
constexpr MethodInfo Write(Method method, std::string_view path) {
  return {
      .method = method, .path = path, .to_node = true, .timeout = kDefaultTimeout, .writes = true};
}
// Served on the client's connection, on every tier.
constexpr MethodInfo Direct(Method method, std::string_view path) {
  return {.method = method, .path = path};
}
constexpr MethodInfo ServerStream(Method method, std::string_view path) {
  return {.method = method, .path = path, .server_streams = true};
}
constexpr MethodInfo Stream(Method method, std::string_view path) {
  return {.method = method, .path = path, .client_streams = true, .server_streams = true};
}
// As many reads as the client has messages (RequestStream).
constexpr MethodInfo ReadStream(Method method, std::string_view path) {
  MethodInfo info = Read(method, path);
  info.client_streams = info.server_streams = true;
  return info;
}
constexpr MethodInfo Routed(Route route, MethodInfo info) {
  info.route = route;
  return info;
}
constexpr MethodInfo Hedged(Hedging hedging, MethodInfo info) {
  info.hedging = hedging;
  return info;
}
constexpr MethodInfo ReadingKeys(MethodInfo info) {
  info.reads_keys = true;
  return Routed(Route::kReader, Hedged(Hedging::kAsRead, info));
}

template <std::size_t kCount>
constexpr std::array<MethodInfo, kCount> Named(std::array<MethodInfo, kCount> methods) {
  // Paths are literals, so that their last part ends with a zero.
  for (MethodInfo& info : methods) info.name = info.path.data() + info.path.rfind('/') + 1;
  return methods;
}

constexpr auto kMethods = Named(std::to_array<MethodInfo>({
    ReadingKeys(Read(Method::kRange, "/etcdserverpb.KV/Range")),
    ServerStream(Method::kRangeStream, "/etcdserverpb.KV/RangeStream"),
    Write(Method::kPut, "/etcdserverpb.KV/Put"),
    Write(Method::kDeleteRange, "/etcdserverpb.KV/DeleteRange"),
    ReadingKeys(Write(Method::kTxn, "/etcdserverpb.KV/Txn")),
    Write(Method::kCompact, "/etcdserverpb.KV/Compact"),

    Stream(Method::kWatch, "/etcdserverpb.Watch/Watch"),

    Write(Method::kLeaseGrant, "/etcdserverpb.Lease/LeaseGrant"),
    Write(Method::kLeaseRevoke, "/etcdserverpb.Lease/LeaseRevoke"),
    Hedged(Hedging::kAsKeepAlive,
           ReadStream(Method::kLeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive")),
    Read(Method::kLeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive"),
    Read(Method::kLeaseLeases, "/etcdserverpb.Lease/LeaseLeases"),

    Write(Method::kMemberAdd, "/etcdserverpb.Cluster/MemberAdd"),
    Write(Method::kMemberRemove, "/etcdserverpb.Cluster/MemberRemove"),
    Write(Method::kMemberUpdate, "/etcdserverpb.Cluster/MemberUpdate"),
    Routed(Route::kMembers, Read(Method::kMemberList, "/etcdserverpb.Cluster/MemberList")),
    Write(Method::kMemberPromote, "/etcdserverpb.Cluster/MemberPromote"),

    Write(Method::kAlarm, "/etcdserverpb.Maintenance/Alarm"),
    Read(Method::kStatus, "/etcdserverpb.Maintenance/Status"),
    Read(Method::kDefragment, "/etcdserverpb.Maintenance/Defragment"),
    Read(Method::kHash, "/etcdserverpb.Maintenance/Hash"),
    Read(Method::kHashKv, "/etcdserverpb.Maintenance/HashKV"),
    Routed(Route::kBackup, ServerStream(Method::kSnapshot, "/etcdserverpb.Maintenance/Snapshot")),
    Write(Method::kMoveLeader, "/etcdserverpb.Maintenance/MoveLeader"),
    Write(Method::kDowngrade, "/etcdserverpb.Maintenance/Downgrade"),

    Write(Method::kAuthEnable, "/etcdserverpb.Auth/AuthEnable"),
    Write(Method::kAuthDisable, "/etcdserverpb.Auth/AuthDisable"),
    Read(Method::kAuthStatus, "/etcdserverpb.Auth/AuthStatus"),
    Routed(Route::kHashed, Read(Method::kAuthenticate, "/etcdserverpb.Auth/Authenticate")),
    Write(Method::kUserAdd, "/etcdserverpb.Auth/UserAdd"),
    Read(Method::kUserGet, "/etcdserverpb.Auth/UserGet"),
    Read(Method::kUserList, "/etcdserverpb.Auth/UserList"),
    Write(Method::kUserDelete, "/etcdserverpb.Auth/UserDelete"),
    Write(Method::kUserChangePassword, "/etcdserverpb.Auth/UserChangePassword"),
    Write(Method::kUserGrantRole, "/etcdserverpb.Auth/UserGrantRole"),
    Write(Method::kUserRevokeRole, "/etcdserverpb.Auth/UserRevokeRole"),
    Write(Method::kRoleAdd, "/etcdserverpb.Auth/RoleAdd"),
    Read(Method::kRoleGet, "/etcdserverpb.Auth/RoleGet"),
    Read(Method::kRoleList, "/etcdserverpb.Auth/RoleList"),
    Write(Method::kRoleDelete, "/etcdserverpb.Auth/RoleDelete"),
    Write(Method::kRoleGrantPermission, "/etcdserverpb.Auth/RoleGrantPermission"),
    Write(Method::kRoleRevokePermission, "/etcdserverpb.Auth/RoleRevokePermission"),

    Direct(Method::kLock, "/v3lockpb.Lock/Lock"),
    Direct(Method::kUnlock, "/v3lockpb.Lock/Unlock"),

    Direct(Method::kCampaign, "/v3electionpb.Election/Campaign"),
    Direct(Method::kProclaim, "/v3electionpb.Election/Proclaim"),
    Direct(Method::kLeader, "/v3electionpb.Election/Leader"),
    ServerStream(Method::kObserve, "/v3electionpb.Election/Observe"),
    Direct(Method::kResign, "/v3electionpb.Election/Resign"),

    Direct(Method::kHealthCheck, "/grpc.health.v1.Health/Check"),
    ServerStream(Method::kHealthWatch, "/grpc.health.v1.Health/Watch"),

    Routed(Route::kAnyNode, Read(Method::kClusterStatus, "/coppice.Admin/ClusterStatus")),
    Write(Method::kReadLeaseAdd, "/coppice.Admin/ReadLeaseAdd"),
    Write(Method::kReadLeaseRemove, "/coppice.Admin/ReadLeaseRemove"),
    Write(Method::kReadLeaseSetDuration, "/coppice.Admin/ReadLeaseSetDuration"),
    Read(Method::kReadLeaseList, "/coppice.Admin/ReadLeaseList"),
    Routed(Route::kAnyNode, Read(Method::kAttachStatus, "/coppice.Admin/AttachStatus")),
    Routed(Route::kAnyNode, Write(Method::kAttachCutover, "/coppice.Admin/AttachCutover")),
    Routed(Route::kAnyNode, Read(Method::kTop, "/coppice.Admin/Top")),
    Routed(Route::kAnyNode, Read(Method::kKeyUsage, "/coppice.Admin/KeyUsage")),
    Read(Method::kRevisionAt, "/coppice.Admin/RevisionAt"),
    Routed(Route::kAnyNode, Read(Method::kStamps, "/coppice.Admin/Stamps")),
}));

constexpr std::array<const MethodInfo*, kMethodsEnd> ByNumber() {
  std::array<const MethodInfo*, kMethodsEnd> table{};
  for (const MethodInfo& info : kMethods) table[static_cast<std::size_t>(info.method)] = &info;
  return table;
}
constexpr auto kByNumber = ByNumber();

}  // namespace

std::span<const MethodInfo> Methods() {
  return kMethods;
}

const MethodInfo* FindMethod(Method method) {
  const auto number = static_cast<std::size_t>(method);
  return number < kMethodsEnd ? kByNumber[number] : nullptr;
}

Clearance ClearanceOf(Method method) {
  switch (method) {
    case Method::kRange:
    case Method::kPut:
    case Method::kDeleteRange:
    case Method::kTxn:
    case Method::kLeaseGrant:
    case Method::kLeaseRevoke:
    case Method::kLeaseKeepAlive:
    case Method::kLeaseTimeToLive:
    case Method::kLeaseLeases:
    case Method::kUserGet:
    case Method::kRoleGet:
    case Method::kStamps:
      return Clearance::kByRequest;
    case Method::kAuthStatus:
    case Method::kAuthenticate:
      return Clearance::kAnyone;
    case Method::kMemberList:
    case Method::kStatus:
    case Method::kAlarm:
    case Method::kClusterStatus:
    case Method::kRevisionAt:
      return Clearance::kUser;  // to change an alarm needs root
    case Method::kCompact:
    case Method::kMemberAdd:
    case Method::kMemberRemove:
    case Method::kMemberUpdate:
    case Method::kMemberPromote:
    case Method::kDefragment:
    case Method::kHash:
    case Method::kHashKv:
    case Method::kSnapshot:
    case Method::kMoveLeader:
    case Method::kDowngrade:
    case Method::kAuthEnable:
    case Method::kAuthDisable:
    case Method::kUserAdd:
    case Method::kUserList:
    case Method::kUserDelete:
    case Method::kUserChangePassword:
    case Method::kUserGrantRole:
    case Method::kUserRevokeRole:
    case Method::kRoleAdd:
    case Method::kRoleList:
    case Method::kRoleDelete:
    case Method::kRoleGrantPermission:
    case Method::kRoleRevokePermission:
    case Method::kReadLeaseAdd:
    case Method::kReadLeaseRemove:
    case Method::kReadLeaseSetDuration:
    case Method::kReadLeaseList:
    case Method::kAttachStatus:
    case Method::kAttachCutover:
    case Method::kTop:
    case Method::kKeyUsage:
      return Clearance::kRoot;
    default:
      return Clearance::kCluster;
  }
}

io::Activity ActivityOf(const Request& request) {
  const MethodInfo* const info = FindMethod(request.method);
  return {info == nullptr ? "a request" : info->name, request.bytes.size(), request.origin};
}

Status NotImplemented(std::string_view path) {
  return MakeStatus(StatusCode::kUnimplemented,
                    "etcdserver: not implemented yet: " + std::string(path));
}

}  // namespace coppice::api
