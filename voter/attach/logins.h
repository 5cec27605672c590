#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "common/base/time.h"

namespace coppice::attach {

// Logins has the last password that etcd accepted from each user during this leader's term. etcd's
// API does not show whose password has changed, so the leader tries these again. They are only kept
// in memory. A plain value.
struct Logins {
  struct Login {
    std::string password;
    Time since = 0;
  };

  // Whether all valid tokens of the user were issued for the remembered password.
  bool Vouches(std::string_view user) const {
    const auto found = by_user.find(user);
    return found != by_user.end() && found->second.since <= settled_at;
  }

  std::map<std::string, Login, std::less<>> by_user;
  Time settled_at = 0;  // no token of a replaced password was valid then
};

}  // namespace coppice::attach
