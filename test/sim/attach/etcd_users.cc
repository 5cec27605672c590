#include "test/sim/attach/etcd_users.h"

#include <map>

#include "common/api/errors.h"
#include "common/auth/password.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::sim {

std::string HashOfPassword(std::string_view password) {
  thread_local std::map<std::string, std::string> hashes;  // bcrypt would dominate the run time
  std::string& hash = hashes[std::string(password)];
  if (hash.empty())
    hash = auth::HashPassword(password, 4, std::string(auth::kPasswordSaltBytes, 's')).value();
  return hash;
}

std::string LoginRequest(std::string_view user, std::string_view password) {
  std::string request;
  PutBytesField(request, 1, user);
  PutBytesField(request, 2, password);
  return request;
}

StatusOr<std::string> AnswerAuthCall(const auth::Rules& rules, api::Method method,
                                     std::string_view request, std::string_view token) {
  using enum api::Method;
  const auth::User* const user = rules.FindUser(BytesFieldOf(request, 1));
  const auth::Role* const role = rules.FindRole(BytesFieldOf(request, 1));
  std::string out;
  switch (method) {
    case kAuthStatus:
      PutIntField(out, 2, rules.enabled ? 1 : 0);
      PutIntField(out, 3, rules.revision);
      return out;
    case kAuthenticate:
      if (!rules.enabled) return api::ToStatus(api::EtcdError::kAuthNotEnabled);
      if (user == nullptr || user->password != HashOfPassword(BytesFieldOf(request, 2))) {
        return api::ToStatus(api::EtcdError::kAuthFailed);
      }
      PutBytesField(out, 2, token);
      return out;
    case kUserList:
      for (const auto& [name, each] : *rules.users) PutBytesField(out, 2, name);
      return out;
    case kRoleList:
      for (const auto& [name, each] : *rules.roles) PutBytesField(out, 2, name);
      return out;
    case kUserGet:
      if (user == nullptr) return api::ToStatus(api::EtcdError::kUserNotFound);
      for (const std::string& name : user->roles) PutBytesField(out, 2, name);
      return out;
    case kRoleGet:
      if (role == nullptr) return api::ToStatus(api::EtcdError::kRoleNotFound);
      for (const auth::Permission& each : role->permissions) {
        authpb::Permission permission;
        permission.set_permtype(static_cast<authpb::Permission::Type>(each.right));
        permission.set_key(each.key);
        permission.set_range_end(each.range_end);
        PutBytesField(out, 2, permission.SerializeAsString());
      }
      return out;
    default:
      return MakeStatus(StatusCode::kUnimplemented, "the model of etcd lacks this call");
  }
}

}  // namespace coppice::sim
