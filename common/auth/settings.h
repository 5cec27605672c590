#pragma once

#include <memory>

#include "common/base/time.h"

namespace coppice::auth {

class Jwt;

// Settings holds the authentication flags of one process. Immutable once the loops run.
struct Settings {
  std::shared_ptr<const Jwt> jwt{};  // signs and verifies; null: logins get simple tokens
  // Tokens that are accepted although logins do not get them (--auth-token-accept).
  std::shared_ptr<const Jwt> accepted_jwt{};
  bool accept_simple = false;
  Micros token_ttl = 300 * kSecond;  // of a simple token, from its last use
  int bcrypt_cost = 10;
  // A node whose rules are older than this asks the leader before it serves a read. 0: no limit.
  Micros max_staleness = 0;
};

}  // namespace coppice::auth
