#include "test/sim/attach/tenant.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/api/errors.h"
#include "common/base/coding.h"

namespace coppice::sim {
namespace {

using RuleChange = auth::Change::Kind;

constexpr const char* kTenant = "tenant";
constexpr const char* kSecondPassword = "second";
// Each is the name of a role, and the key that it may read.
constexpr const char* kKeptRole = "kept";
constexpr const char* kRevokedRole = "revoked";

}  // namespace

Tenant::Tenant(Fabric& fabric, AttachClients& clients, ModelEtcd& etcd, TrueHistory& history,
               Micros delay_max)
    : fabric_(fabric), clients_(clients), etcd_(etcd), history_(history), delay_max_(delay_max) {
  for (const char* user : {"root", kTenant}) {
    etcd.Administer(
        {.kind = RuleChange::kAddUser, .user = user, .password = HashOfPassword(kFirstPassword)});
  }
  for (const char* role : {kKeptRole, kRevokedRole}) {
    etcd.Administer({.kind = RuleChange::kAddRole, .role = role});
    etcd.Administer(
        {.kind = RuleChange::kGrantPermission, .role = role, .permission = {.key = role}});
    etcd.Administer({RuleChange::kGrantRole, kTenant, role});
  }
  etcd.Administer({RuleChange::kGrantRole, "root", "root"});
  etcd.Administer(
      {.kind = RuleChange::kEnable, .token_key = std::string(32, 'k'), .cluster = 1, .ttl = 300});
}

// The fence does not stop such changes, so an administrator must not make them then.
void Tenant::Administer(bool may_change_password) {
  if (etcd_.alarmed()) return;
  if (revoked_at_ == kNever && rng_.Chance(0.3)) {
    revoked_at_ = now();
    etcd_.Administer({RuleChange::kRevokeRole, kTenant, kRevokedRole});
  } else if (may_change_password && password_changed_at_ == kNever && rng_.Chance(0.3)) {
    password_changed_at_ = now();
    etcd_.Administer({.kind = RuleChange::kSetPassword,
                      .user = kTenant,
                      .password = HashOfPassword(kSecondPassword)});
  } else {
    etcd_.Administer({.kind = RuleChange::kAddRole, .role = std::to_string(now())});
  }
}

bool Tenant::InForce(Time changed_at, Time sent) const {
  return changed_at < sent && (sent - changed_at > delay_max_ || sent > history_.taken_over_at());
}

void Tenant::Request() {
  if (token_.empty() || rng_.Chance(0.1)) return LogIn();
  Use(rng_.Chance(0.5) ? kKeptRole : kRevokedRole, /*write=*/rng_.Chance(0.2));
}

void Tenant::LogIn() {
  const bool first = rng_.Chance(0.5);
  const auto take = [this, first, sent = now()](const Status& status, std::string_view response) {
    const bool refused = status == api::ToStatus(api::EtcdError::kAuthFailed);
    const bool concurrent = password_changed_at_ >= sent && password_changed_at_ != kNever;
    const bool right = first == (password_changed_at_ == kNever);
    if (!concurrent && (right ? refused : status.ok())) {
      history_.Violated("login",
                        right ? "the password was refused" : "a wrong password was accepted");
    }
    if (status.ok() && sent > history_.taken_over_at())
      fabric_.coverage.Add("logins-after-a-cutover");
    if (!status.ok() || !token_.empty()) return;
    token_ = BytesFieldOf(response, 2);
    token_of_first_password_ = first;
  };
  clients_.Ask(clients_.AnyEndpoint(), api::Method::kAuthenticate,
               LoginRequest(kTenant, first ? kFirstPassword : kSecondPassword), take);
}

void Tenant::Use(const std::string& key, bool write) {
  const auto take = [this, key, write, first = token_of_first_password_, sent = now()](
                        const Status& status, std::string_view /*response*/) {
    const Time revoked_at = key == kRevokedRole ? revoked_at_ : kNever;
    if (status.ok() && (write || InForce(revoked_at, sent))) {
      history_.Violated("rights",
                        fmt::format("a {} of {} was allowed", write ? "put" : "read", key));
    } else if (status.ok() && first && InForce(password_changed_at_, sent)) {
      history_.Violated("login", "a token outlived its password");
    } else if (status == api::ToStatus(api::EtcdError::kPermissionDenied) && !write) {
      if (revoked_at == kNever) history_.Violated("rights", "a permitted read was denied");
      fabric_.coverage.Add("attached-rights-revoked");
    } else if (EndsLogin(status)) {
      token_.clear();
    }
  };
  std::string request;
  PutBytesField(request, 1, key);
  CallOptions options;
  options.token = token_;
  clients_.Ask(clients_.AnyEndpoint(), write ? api::Method::kPut : api::Method::kRange, request,
               take, options);
}

}  // namespace coppice::sim
