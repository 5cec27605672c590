#include "common/node/services/auth_service.h"

#include <string>
#include <utility>

#include "common/api/errors.h"
#include "common/api/wire/parse.h"
#include "common/auth/password.h"
#include "common/auth/simple_token.h"
#include "common/node/services/auth_peers.h"
#include "common/node/services/response.h"

namespace coppice::node {
namespace {

// Returns the hash that a change of password would replace. Empty for any other change.
std::string CurrentHash(const auth::Rules& rules, const auth::Change& change) {
  if (change.kind != auth::Change::Kind::kSetPassword) return {};
  const auth::User* const user = rules.FindUser(change.user);
  return user == nullptr ? std::string() : user->password;
}

// The queries. The caller has the method's clearance.
struct AuthQueries {
  mvcc::Error Answer(const pb::AuthStatusRequest& /*request*/, pb::AuthStatusResponse& out) const {
    out.set_enabled(rules.enabled);
    out.set_authrevision(rules.revision);
    return mvcc::Error::kNone;
  }

  mvcc::Error Answer(const pb::AuthUserListRequest& /*request*/,
                     pb::AuthUserListResponse& out) const {
    for (const auto& [name, user] : *rules.users) out.add_users(user->name);
    return mvcc::Error::kNone;
  }

  mvcc::Error Answer(const pb::AuthRoleListRequest& /*request*/,
                     pb::AuthRoleListResponse& out) const {
    for (const auto& [name, role] : *rules.roles) out.add_roles(role->name);
    return mvcc::Error::kNone;
  }

  mvcc::Error Answer(const pb::AuthUserGetRequest& request, pb::AuthUserGetResponse& out) const {
    const bool own = access.user() != nullptr && access.user()->name == request.name();
    if (!own && !access.unrestricted()) return access.CheckRoot();
    const auth::User* const user = rules.FindUser(request.name());
    if (user == nullptr) return mvcc::Error::kUserNotFound;
    for (const std::string& role : user->roles) out.add_roles(role);
    return mvcc::Error::kNone;
  }

  mvcc::Error Answer(const pb::AuthRoleGetRequest& request, pb::AuthRoleGetResponse& out) const {
    const bool held = access.user() != nullptr && access.user()->HasRole(request.role());
    if (!held && !access.unrestricted()) return access.CheckRoot();
    const auth::Role* const role = rules.FindRole(request.role());
    if (role == nullptr) return mvcc::Error::kRoleNotFound;
    const std::vector<auth::Permission> all = {{auth::Right::kReadWrite, "", std::string(1, '\0')}};
    for (const auth::Permission& each : role->name == auth::kRoot ? all : role->permissions) {
      authpb::Permission& permission = *out.add_perm();
      permission.set_permtype(static_cast<authpb::Permission::Type>(each.right));
      permission.set_key(each.key);
      permission.set_range_end(each.range_end);
    }
    return mvcc::Error::kNone;
  }

  const auth::Rules& rules;
  const auth::Access& access;
};

}  // namespace

template <typename Request, typename Response>
void AuthService::Query(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  Question answer = [this, request](const mvcc::ReadView& view, std::unique_ptr<api::Replier> to,
                                    const api::Served& /*served*/) {
    Request parsed;
    if (const Status status = api::ParseMessage(request.bytes, parsed); !status.ok()) {
      return to->Fail(status);
    }
    Response response;
    const mvcc::Error error =
        AuthQueries{*view.rules, state_.AccessOf(view, request)}.Answer(parsed, response);
    if (auth::IsRefusal(error)) return state_.Refuse(error, request, *to);
    if (error != mvcc::Error::kNone) return to->Fail(api::ToStatus(error));
    FillHeader(*state_.facts(), view, *response.mutable_header());
    Reply(*to, response, ServedBy(*state_.facts()));
  };
  state_.AfterRound(request, std::move(answer), std::move(replier));
}

void AuthService::Register(MethodTable& table) {
  using api::Method;
  table.Add<&AuthService::Query<pb::AuthStatusRequest, pb::AuthStatusResponse>>(Method::kAuthStatus,
                                                                                *this);
  table.Add<&AuthService::Query<pb::AuthUserGetRequest, pb::AuthUserGetResponse>>(Method::kUserGet,
                                                                                  *this);
  table.Add<&AuthService::Query<pb::AuthUserListRequest, pb::AuthUserListResponse>>(
      Method::kUserList, *this);
  table.Add<&AuthService::Query<pb::AuthRoleGetRequest, pb::AuthRoleGetResponse>>(Method::kRoleGet,
                                                                                  *this);
  table.Add<&AuthService::Query<pb::AuthRoleListRequest, pb::AuthRoleListResponse>>(
      Method::kRoleList, *this);
  for (const Method method :
       {Method::kAuthEnable, Method::kAuthDisable, Method::kUserAdd, Method::kUserDelete,
        Method::kUserChangePassword, Method::kUserGrantRole, Method::kUserRevokeRole,
        Method::kRoleAdd, Method::kRoleDelete, Method::kRoleGrantPermission,
        Method::kRoleRevokePermission}) {
    table.Add<&AuthService::Change>(method, *this, Runs::kAtLeader);
  }
}

void AuthService::Change(const api::Request& request, ParsedAuthChange& parsed,
                         std::unique_ptr<api::Replier> replier) {
  if (parsed.password) return HashAndPropose(request, std::move(parsed), std::move(replier));
  auth::Change& change = parsed.change;
  if (!change.password.empty() && change.password == CurrentHash(*state_.view().rules, change)) {
    return KeepPassword(request, change, std::move(replier));
  }
  if (change.kind == auth::Change::Kind::kEnable) {
    const std::optional<Status> peers = CheckPeersForAuthEnable(*state_.facts());
    if (!peers) return state_.Park(request, std::move(replier));
    if (!peers->ok()) return replier->Fail(*peers);
    change.token_key = host_->RandomBytes(auth::kTokenKeyBytes);
    change.cluster = state_.facts()->cluster_id;
    change.ttl = auth::TtlSeconds(state_.authenticator().settings().token_ttl);
  }
  Propose(request, change, std::move(replier));
}

void AuthService::HashAndPropose(const api::Request& request, ParsedAuthChange parsed,
                                 std::unique_ptr<api::Replier> replier) {
  const auto hash = std::make_shared<StatusOr<std::string>>();
  const std::string current = CurrentHash(*state_.view().rules, parsed.change);
  PasswordWork::Steps steps;
  steps.work = [hash, current, password = *std::move(parsed.password),
                cost = state_.authenticator().settings().bcrypt_cost,
                salt = host_->RandomBytes(auth::kPasswordSaltBytes)] {
    if (!current.empty() && auth::VerifyPassword(password, current, cost)) {
      *hash = current;
    } else {
      *hash = auth::HashPassword(password, cost, salt);
    }
  };
  steps.done = [this, request, hash, current,
                change = std::move(parsed.change)](std::unique_ptr<api::Replier> to) mutable {
    if (!hash->ok()) return to->FailNotProposed(hash->status());
    change.password = **hash;
    if (change.password == current) return KeepPassword(request, change, std::move(to));
    Propose(request, change, std::move(to));
  };
  work_.Add(request.origin, std::move(replier), std::move(steps));
}

// Every release ends the user's logins when it applies kSetPassword, so no entry is logged. The
// request takes effect as a linearizable read that finds the hash in place.
void AuthService::KeepPassword(const api::Request& request, const auth::Change& change,
                               std::unique_ptr<api::Replier> replier) {
  Question confirm = [this, request, change](const mvcc::ReadView& view,
                                             std::unique_ptr<api::Replier> to,
                                             const api::Served& /*served*/) {
    if (CurrentHash(*view.rules, change) != change.password)
      return state_.Retry(request, std::move(to));
    pb::AuthUserChangePasswordResponse response;
    FillHeader(*state_.facts(), view, *response.mutable_header());
    Reply(*to, response, ServedBy(*state_.facts()));
  };
  state_.AfterRound(request, std::move(confirm), std::move(replier));
}

void AuthService::Propose(const api::Request& request, const auth::Change& change,
                          std::unique_ptr<api::Replier> replier) {
  state_.Write(request, auth::EncodeChange(change), EncodeNoResult, std::move(replier));
}

}  // namespace coppice::node
