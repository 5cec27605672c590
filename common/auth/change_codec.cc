#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "absl/strings/escaping.h"
#include "common/auth/change.h"
#include "common/auth/rows.h"
#include "common/base/coding.h"
#include "common/base/status.h"

namespace coppice::auth {
namespace {

enum ChangeField : std::uint8_t {
  kKindField = 1,
  kUserField,
  kRoleField,
  kPasswordField,
  kNoPasswordField,
  kPermissionField,
  kTokenKeyField,
  kClusterField,
  kTtlField,
  kClockField,
  kUsedField,
  kUsersField,
  kRolesField,
  kRevisionField,
  kEnabledField,
  kEndsLoginsField,
};

bool ReadChangeField(std::uint32_t field, std::uint64_t number, std::string_view bytes,
                     Change& change) {
  switch (field) {
    case kKindField:
      change.kind = static_cast<Change::Kind>(number);
      return number <= static_cast<std::uint64_t>(Change::Kind::kImport);
    case kUserField:
      change.user = bytes;
      return true;
    case kRoleField:
      change.role = bytes;
      return true;
    case kPasswordField:
      change.password = bytes;
      return true;
    case kNoPasswordField:
      change.no_password = number != 0;
      return true;
    case kPermissionField:
      return DecodePermission(bytes, change.permission);
    case kTokenKeyField:
      change.token_key = bytes;
      return true;
    case kClusterField:
      change.cluster = number;
      return true;
    case kTtlField:
      change.ttl = static_cast<std::uint32_t>(number);
      return true;
    case kClockField:
      change.clock = static_cast<std::uint32_t>(number);
      return true;
    case kUsedField:
      return DecodeSessionIds(bytes, change.used);
    case kUsersField:
      change.users.emplace_back(bytes);
      return true;
    case kRolesField:
      change.roles.emplace_back(bytes);
      return true;
    case kRevisionField:
      change.revision = number;
      return true;
    case kEnabledField:
      change.enabled = number != 0;
      return true;
    case kEndsLoginsField:
      change.ends_logins = number != 0;
      return true;
    default:
      return false;
  }
}

std::string RangeText(const Permission& permission) {
  if (permission.range_end.empty()) return Quoted(permission.key);
  return fmt::format("[{}, {})", Quoted(permission.key), Quoted(permission.range_end));
}

std::string_view RightText(Right right) {
  if (right == Right::kReadWrite) return "readwrite";
  return right == Right::kRead ? "read" : "write";
}

}  // namespace

mvcc::AuthOp EncodeChange(const Change& change) {
  std::string out;
  PutIntField(out, kKindField, static_cast<std::uint64_t>(change.kind));
  PutBytesField(out, kUserField, change.user);
  PutBytesField(out, kRoleField, change.role);
  PutBytesField(out, kPasswordField, change.password);
  PutIntField(out, kNoPasswordField, change.no_password ? 1 : 0);
  PutBytesField(out, kPermissionField, EncodePermission(change.permission));
  PutBytesField(out, kTokenKeyField, change.token_key);
  PutIntField(out, kClusterField, change.cluster);
  PutIntField(out, kTtlField, change.ttl);
  PutIntField(out, kClockField, change.clock);
  PutBytesField(out, kUsedField, EncodeSessionIds(change.used));
  for (const std::string& user : change.users) PutMessageField(out, kUsersField, user);
  for (const std::string& role : change.roles) PutMessageField(out, kRolesField, role);
  PutIntField(out, kRevisionField, change.revision);
  PutIntField(out, kEnabledField, change.enabled ? 1 : 0);
  PutIntField(out, kEndsLoginsField, change.ends_logins ? 1 : 0);
  return {std::move(out)};
}

bool DecodeChange(const mvcc::AuthOp& op, Change& change) {
  change = {.kind = Change::Kind()};
  const bool read = VisitFields(op.change, [&](auto field, auto number, auto bytes) {
    return ReadChangeField(field, number, bytes, change);
  });
  const bool ascending = std::adjacent_find(change.used.begin(), change.used.end(),
                                            std::greater_equal<>()) == change.used.end();
  return read && ascending && change.kind != Change::Kind();
}

std::string Quoted(std::string_view text) {
  constexpr std::size_t kShownBytes = 128;
  return fmt::format("\"{}\"{}", absl::CHexEscape(ToAbsl(text.substr(0, kShownBytes))),
                     text.size() > kShownBytes ? "..." : "");
}

std::string Describe(const mvcc::Actor& actor) {
  if (actor.kind == mvcc::Actor::Kind::kUser) return "user " + Quoted(actor.user);
  return actor.kind == mvcc::Actor::Kind::kCluster ? "the cluster" : "an anonymous client";
}

std::string Describe(const Change& change) {
  const std::string user = Quoted(change.user);
  const std::string role = Quoted(change.role);
  switch (change.kind) {
    case Change::Kind::kEnable:
      return "enabled authentication";
    case Change::Kind::kDisable:
      return "disabled authentication";
    case Change::Kind::kAddUser:
      return "added user " + user;
    case Change::Kind::kDeleteUser:
      return "deleted user " + user;
    case Change::Kind::kSetPassword:
      return "changed the password of user " + user;
    case Change::Kind::kGrantRole:
      return fmt::format("granted role {} to user {}", role, user);
    case Change::Kind::kRevokeRole:
      return fmt::format("revoked role {} from user {}", role, user);
    case Change::Kind::kAddRole:
      return "added role " + role;
    case Change::Kind::kDeleteRole:
      return "deleted role " + role;
    case Change::Kind::kGrantPermission:
      return fmt::format("granted {} on {} to role {}", RightText(change.permission.right),
                         RangeText(change.permission), role);
    case Change::Kind::kRevokePermission:
      return fmt::format("revoked {} from role {}", RangeText(change.permission), role);
    case Change::Kind::kSetTokenKey:
      return "replaced the token key";
    case Change::Kind::kImport:
      return fmt::format("copied {} users{} and {} roles from etcd, with authentication {}{}",
                         change.users.size(), change.no_password ? "" : ", their passwords",
                         change.roles.size(), change.enabled ? "enabled" : "disabled",
                         change.ends_logins ? ", and ended all logins"
                         : change.used.empty()
                             ? ""
                             : ", and ended the logins whose password may have changed");
    case Change::Kind::kTick:
      break;
  }
  return {};
}

}  // namespace coppice::auth
