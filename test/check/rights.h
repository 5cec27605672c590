#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/auth/change.h"
#include "common/base/ids.h"
#include "common/mvcc_types/ops.h"

// A reference model of users, roles and rights. It shares only the log's types with common/auth.
namespace coppice::loadgen {

// Needs lists what a request requires of its caller, beyond being a user.
struct Needs {
  bool root = false;
  std::vector<mvcc::KeyRange> read{};
  std::vector<mvcc::KeyRange> write{};
  std::vector<std::int64_t> leases{};  // the caller of Judge adds their keys to `write`
};
Needs NeedsOf(const mvcc::Command& command);

// AuthState is the users and roles after one entry of the log.
struct AuthState {
  struct User {
    std::string hash{};  // of the password
    std::set<std::string> roles{};
    std::uint64_t epoch = 0;  // the auth revision that last ended this user's logins
  };
  using Role = std::map<std::pair<std::string, std::string>, auth::Right>;  // by key and range end

  // Returns whether users, roles or `enabled` changed.
  bool Apply(const auth::Change& change);
  // Returns kNone, or the refusal. An empty `user` is anonymous. `epoch` is that of the user's
  // login, or 0 if a certificate names the user.
  mvcc::Error Judge(const std::string& user, std::uint64_t epoch, const Needs& needs) const;

  Index index{};          // of the entry; 0: the start of the log
  Revision revision = 0;  // of the store at that entry: later revisions are written in this state
  std::uint64_t auth_revision = 1;
  bool enabled = false;
  std::map<std::string, User> users{};
  std::map<std::string, Role> roles{};

 private:
  bool Enable();
  bool ChangeUser(const auth::Change& change);
  bool ChangeRole(const auth::Change& change);
  bool Covers(const User& user, auth::Right right, const mvcc::KeyRange& range) const;
};

}  // namespace coppice::loadgen
