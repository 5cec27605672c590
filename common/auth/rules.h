#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/auth/range_set.h"
#include "common/auth/sessions.h"
#include "common/auth/table.h"
#include "common/base/ids.h"

// Users, roles and the token key (ADR 0032). Everything here is immutable once it is shared, so any
// thread may read it. A change copies only the parts of tables that it touches.
namespace coppice::auth {

constexpr std::string_view kRoot = "root";  // both the user and the role
constexpr std::size_t kNameBytesMax = 1024;
constexpr std::size_t kRowBytesMax = 1U << 20;     // of one user or role
constexpr std::size_t kRulesBytesMax = 16U << 20;  // of all; each counts kRowOverhead more
constexpr std::size_t kRowOverhead = 128;

// The numbers are etcd's. Any other number grants nothing.
enum class Right : std::uint8_t { kRead = 0, kWrite = 1, kReadWrite = 2 };

struct Permission {
  Right right = Right::kRead;
  std::string key{};
  std::string range_end{};  // as on the wire
  bool operator==(const Permission&) const = default;
};

struct Role {
  std::string name{};
  std::vector<Permission> permissions{};  // by key
  // MakeRole derives these.
  RangeSet readable{};
  RangeSet writable{};
  std::size_t bytes = 0;
};

struct User {
  std::string name{};
  std::string password{};            // a bcrypt hash; proxies do not get it
  std::vector<std::string> roles{};  // ascending
  bool no_password = false;
  std::uint64_t epoch = 0;  // the auth revision that set the password; 0: it came from a backup
  std::size_t bytes = 0;    // MakeUser derives this

  bool HasRole(std::string_view role) const {
    return std::binary_search(roles.begin(), roles.end(), role);
  }
};

struct Rules {
  bool enabled = false;
  std::uint64_t revision = 1;           // etcd's auth revision
  std::uint64_t base_epoch = 1;         // the revision at the last AuthEnable or restore
  Index index{};                        // of the last entry that changed anything here
  std::string token_key{};              // signs simple tokens
  std::uint64_t token_key_cluster = 0;  // the key is valid in this cluster only
  // No change after this revision has taken a right away or ended a login. It is not stored, so a
  // node that has loaded its rules may have a later one than other nodes.
  std::uint64_t revoked_at = 1;
  std::shared_ptr<const Table<User>> users = std::make_shared<const Table<User>>();
  std::shared_ptr<const Table<Role>> roles = std::make_shared<const Table<Role>>();
  std::shared_ptr<const Sessions> sessions = std::make_shared<const Sessions>();

  const User* FindUser(std::string_view name) const { return FindEntry(*users, name); }
  const Role* FindRole(std::string_view name) const { return FindEntry(*roles, name); }
  // A login is valid for as long as this stays the same.
  std::uint64_t EpochOf(const User& user) const { return std::max(user.epoch, base_epoch); }
  // Empty in a restored or forced cluster, until its leader has drawn a key.
  std::string_view TokenKeyFor(std::uint64_t cluster) const {
    return cluster == token_key_cluster ? std::string_view(token_key) : std::string_view();
  }
};
using RulesPtr = std::shared_ptr<const Rules>;

// Null stands for a cluster that has never had authentication.
inline bool IsEnabled(const Rules* rules) {
  return rules != nullptr && rules->enabled;
}

// Returns 0 while authentication is off, and otherwise a number that changes whenever a client may
// have lost a right.
inline std::uint64_t PolicyVersion(const Rules* rules) {
  return IsEnabled(rules) ? rules->revoked_at + 1 : 0;
}

}  // namespace coppice::auth
