#include "common/api/namespace/confinement.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/api/errors.h"
#include "common/api/namespace/lease_scope.h"
#include "common/api/namespace/rewrite.h"
#include "common/api/namespace/stripped_parts.h"
#include "common/api/wire/parse.h"
#include "common/base/recycled.h"
#include "common/rpc/server.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

// A shared response up to this size is copied for each client. A larger one is stripped as the
// client takes it.
constexpr std::size_t kSharedCopiedBytesMax = 64U << 10;

const KeyLayout* RequestKeysOf(Method method) {
  if (method == Method::kRange || method == Method::kDeleteRange) return &kRangeRequestKeys;
  if (method == Method::kPut) return &kPutRequestKeys;
  if (method == Method::kStamps) return &kStampsRequestKeys;
  return method == Method::kTxn ? &kTxnRequestKeys : nullptr;
}

const KeyLayout* ResponseKeysOf(Method method) {
  if (method == Method::kRange || method == Method::kPut) return &kRangeResponseKeys;
  if (method == Method::kDeleteRange) return &kDeleteResponseKeys;
  if (method == Method::kLeaseTimeToLive) return &kTimeToLiveResponseKeys;
  return method == Method::kTxn ? &kTxnResponseKeys : nullptr;
}

// Returns the part of `range` that is inside the namespace.
mvcc::KeyRange ClipToNamespace(std::string_view prefix, mvcc::KeyRange range) {
  mvcc::KeyRange inside = KeysOfNamespace(prefix);
  range.begin = std::max(range.begin, inside.begin);
  if (!inside.unbounded && (range.unbounded || inside.end < range.end)) {
    range.end = std::move(inside.end);
    range.unbounded = false;
  }
  return range;
}

template <typename Permission>
Status CheckPermission(std::string_view prefix, const Permission& permission) {
  const auto range = mvcc::KeyRange::FromWire(permission.key(), permission.range_end());
  if (permission.key().starts_with(prefix) && ClipToNamespace(prefix, range) == range) {
    return OkStatus();
  }
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "coppice: permissions name full keys, and these are not all inside this "
                    "listener's namespace; begin them with it, or use a listener without one");
}

Status CheckPermissions(std::string_view prefix, const Request& request) {
  if (request.method == Method::kRoleGrantPermission) {
    etcdserverpb::AuthRoleGrantPermissionRequest grant;
    COPPICE_RETURN_IF_ERROR(ParseMessage(request.bytes, grant));
    return CheckPermission(prefix, grant.perm());
  }
  if (request.method != Method::kRoleRevokePermission) return OkStatus();
  etcdserverpb::AuthRoleRevokePermissionRequest revoke;
  COPPICE_RETURN_IF_ERROR(ParseMessage(request.bytes, revoke));
  return CheckPermission(prefix, revoke);
}

// Appends a RoleGetResponse with what the role may do inside the namespace.
bool ClipRole(std::string_view prefix, std::string_view response, std::string& out) {
  etcdserverpb::AuthRoleGetResponse role;
  if (!ParseMessage(response, role).ok()) return false;
  auto all = std::move(*role.mutable_perm());
  role.clear_perm();
  for (authpb::Permission& permission : all) {
    const auto range = mvcc::KeyRange::FromWire(permission.key(), permission.range_end());
    const mvcc::KeyRange inside = ClipToNamespace(prefix, range);
    if (inside.Empty()) continue;
    permission.set_key(inside.begin);
    if (inside.end != range.end) permission.set_range_end(inside.end);
    *role.add_perm() = std::move(permission);
  }
  return role.AppendToString(&out);
}

class ConfiningReplier final : public ForwardingReplier, public Recycled<ConfiningReplier> {
 public:
  // `layout` is null for a RoleGetResponse.
  ConfiningReplier(std::string_view prefix, const KeyLayout* layout, std::unique_ptr<Replier> to)
      : ForwardingReplier(std::move(to)), prefix_(prefix), layout_(layout) {}

  void OnShared(const SharedBytes& response) override {
    if (layout_ == nullptr || response.size() <= kSharedCopiedBytesMax) return;
    shared_ = &response;
    replier_->OnShared(response);
  }
  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    if (shared_ != nullptr) return Parts(shared_->size(), PartsOf(*shared_, served));
    std::string joined;
    if (pieces.size() != 1) {
      std::size_t size = 0;
      for (const std::string_view piece : pieces) size += piece.size();
      joined.reserve(size);
      for (const std::string_view piece : pieces) joined.append(piece);
    }
    const std::string_view response = pieces.size() == 1 ? pieces.front() : joined;
    std::string out;
    out.reserve(response.size());
    const bool ok = layout_ != nullptr ? StripNamespace(prefix_, *layout_, response, out)
                                       : ClipRole(prefix_, response, out);
    if (!ok) return Fail(Malformed("response"));
    const std::string_view piece = out;
    replier_->Ok({&piece, 1}, served);
  }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    if (layout_ == nullptr) {
      return Fail(MakeStatus(StatusCode::kFailedPrecondition,
                             "coppice: this role is too large to be limited to a namespace; use a "
                             "listener without one"));
    }
    replier_->Parts(total, StripParts(prefix_, *layout_, std::move(source)));
  }

 private:
  const std::string_view prefix_;
  const KeyLayout* const layout_;
  const SharedBytes* shared_ = nullptr;
};

}  // namespace

Confinement ConfinementOf(Method method) {
  using enum Method;
  const auto is_any = [method](std::initializer_list<Method> methods) {
    return std::find(methods.begin(), methods.end(), method) != methods.end();
  };
  if (is_any({kRange, kPut, kDeleteRange, kTxn, kLeaseTimeToLive, kRoleGet, kRoleGrantPermission,
              kRoleRevokePermission, kStamps})) {
    return Confinement::kByEdge;
  }
  if (is_any({kWatch, kRangeStream, kLock, kUnlock, kCampaign, kProclaim, kLeader, kObserve,
              kResign})) {
    return Confinement::kByHandler;
  }
  if (is_any({kCompact,       kLeaseGrant,
              kLeaseRevoke,   kLeaseKeepAlive,
              kLeaseLeases,   kMemberAdd,
              kMemberRemove,  kMemberUpdate,
              kMemberList,    kMemberPromote,
              kAlarm,         kStatus,
              kDefragment,    kHash,
              kHashKv,        kMoveLeader,
              kDowngrade,     kAuthEnable,
              kAuthDisable,   kAuthStatus,
              kAuthenticate,  kUserAdd,
              kUserGet,       kUserList,
              kUserDelete,    kUserChangePassword,
              kUserGrantRole, kUserRevokeRole,
              kRoleAdd,       kRoleList,
              kRoleDelete,    kHealthCheck,
              kHealthWatch,   kRevisionAt})) {
    return Confinement::kNoKeys;
  }
  if (is_any({kSnapshot, kClusterStatus, kReadLeaseAdd, kReadLeaseRemove, kReadLeaseSetDuration,
              kReadLeaseList, kAttachStatus, kAttachCutover, kTop, kKeyUsage})) {
    return Confinement::kRefused;
  }
  return Confinement::kUndecided;
}

Status CheckServed(const ListenerDefault& listener, const MethodInfo& info) {
  if (info.method == Method::kMemberList && listener.own_urls.empty()) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "coppice: this listener's namespace has no URL to list; add one with the "
                      "same options to --listen-client-urls");
  }
  const Confinement confinement = ConfinementOf(info.method);
  if (confinement != Confinement::kRefused && confinement != Confinement::kUndecided) {
    return OkStatus();
  }
  // coppicectl then asks what it would ask etcd, and so stays inside the namespace.
  const bool optional = info.method == Method::kClusterStatus;
  return MakeStatus(optional ? StatusCode::kUnimplemented : StatusCode::kFailedPrecondition,
                    fmt::format("coppice: {} covers all keys, but this listener has a namespace; "
                                "use one without",
                                info.name));
}

Status ConfineRequest(const Limits& limits, Request& request, std::string& memory) {
  const std::string_view prefix = request.listener_default->key_namespace;
  const MethodInfo& info = *FindMethod(request.method);
  const KeyLayout* const layout = RequestKeysOf(request.method);
  if (layout == nullptr) {
    COPPICE_RETURN_IF_ERROR(CheckServed(*request.listener_default, info));
    return CheckPermissions(prefix, request);
  }
  const std::size_t bytes_max = limits.request_bytes_max + (info.writes ? 0 : rpc::kMessageSlack);
  constexpr std::size_t kScopeHeadBytes = 4;
  memory.reserve(request.bytes.size() + 2 * prefix.size() + kScopeHeadBytes);
  const Rewritten result = AddNamespace(prefix, *layout, request.bytes, bytes_max, memory);
  if (result == Rewritten::kTooLarge) return ToStatus(EtcdError::kRequestTooLarge);
  if (result == Rewritten::kMalformed) {
    const char* const package = request.method == Method::kStamps ? "coppice" : "etcdserverpb";
    return Malformed(fmt::format("{}.{}Request", package, info.name));
  }
  AddLeaseScope(request.method, prefix, memory);
  request.bytes = memory;
  return OkStatus();
}

std::unique_ptr<Replier> ConfineResponse(const Request& request, std::unique_ptr<Replier> replier) {
  const KeyLayout* const layout = ResponseKeysOf(request.method);
  if (layout == nullptr && request.method != Method::kRoleGet) return replier;
  return std::make_unique<ConfiningReplier>(request.listener_default->key_namespace, layout,
                                            std::move(replier));
}

}  // namespace coppice::api
