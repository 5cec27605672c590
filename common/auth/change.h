#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/auth/rules.h"
#include "common/base/ids.h"
#include "common/mvcc_types/ops.h"

// Changes to the rules, as they travel in an mvcc::AuthOp. Pure. Thread: any.
namespace coppice::auth {

// Change has the fields that its kind names; the others are empty.
struct Change {
  // These numbers are in the log.
  enum class Kind : std::uint8_t {
    kEnable = 1,        // token_key, cluster, ttl
    kDisable,           //
    kAddUser,           // user, password, no_password
    kDeleteUser,        // user
    kSetPassword,       // user, password
    kGrantRole,         // user, role
    kRevokeRole,        // user, role
    kAddRole,           // role
    kDeleteRole,        // role
    kGrantPermission,   // role, permission
    kRevokePermission,  // role, permission
    kSetTokenKey,       // token_key, cluster, ttl
    kTick,              // clock, ttl, used
    kImport,            // users, roles, revision, enabled, ends_logins, no_password, used
  };
  Kind kind = Kind::kEnable;
  std::string user{};
  std::string role{};
  std::string password{};  // a bcrypt hash
  bool no_password = false;
  Permission permission{};
  std::string token_key{};
  std::uint64_t cluster = 0;
  std::uint32_t ttl = 0;    // of simple tokens, in seconds
  std::uint32_t clock = 0;  // a tick from any other clock is a duplicate, and is ignored
  // Ascending. In a tick, sessions. In an import, the positions in `users`, from 1, of those whose
  // logins end.
  std::vector<std::uint64_t> used{};
  // All rules of the attached etcd, by EncodeUser and EncodeRole. With `no_password`, the users
  // come without their passwords.
  std::vector<std::string> users{};
  std::vector<std::string> roles{};
  std::uint64_t revision = 0;
  bool enabled = false;
  bool ends_logins = false;
  bool operator==(const Change&) const = default;
};

mvcc::AuthOp EncodeChange(const Change& change);
// Returns false for anything that this release does not understand completely.
bool DecodeChange(const mvcc::AuthOp& op, Change& change);

// Applies the change of entry `index` as etcd would, and returns why it is refused, if it is.
// `rules` stays the same object unless something changes. The caller has checked the actor.
mvcc::Error ApplyChange(const Change& change, Index index, RulesPtr& rules);

// Returns the change in words for the audit log, without secrets. Empty for a tick.
std::string Describe(const Change& change);
std::string Describe(const mvcc::Actor& actor);
// Returns a user's text in quotes, escaped and shortened for a log line.
std::string Quoted(std::string_view text);

}  // namespace coppice::auth
