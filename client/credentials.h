#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/status.h"

namespace coppice::client {

// Credentials identify a client by name and password, or by a token that was issued elsewhere. A
// token takes precedence, and is never renewed. With neither, the client is anonymous or is known
// by its certificate.
struct Credentials {
  std::string user{};
  std::string password{};
  std::string token{};
};

// The metadata key that carries a token.
inline constexpr std::string_view kTokenKey = "token";

// Whether the server refused a call because its token was missing, invalid or outdated. Such a call
// had no effect. Only the message counts, because etcd's locks and elections lose the code.
bool IsTokenError(const Status& status);
// Whether the status is the server's answer to a login while authentication is disabled.
bool IsAuthDisabled(const Status& status);
// Returns the status of a call that ended before it had a token. A timeout then names the login.
Status BlameLogin(const Status& status);
// Returns the authentication or permission error in a watch's cancel_reason, which etcd formats as
// "rpc error: code = NAME desc = MESSAGE". Returns nothing for any other reason.
std::optional<Status> AuthErrorOfWatch(std::string_view cancel_reason);
// Whether gRPC can send the token as metadata, which must be printable ASCII.
bool IsSendableToken(std::string_view token);

// Token is what one attempt sends. `login` numbers the login that produced it.
struct Token {
  std::string text{};  // empty: send none
  std::uint64_t login = 0;
};

// TokenCache holds a client's current token and decides when a login is needed.
//
// Pure. Invariant: however many calls fail with one token, they cause only one new login.
class TokenCache {
 public:
  explicit TokenCache(const Credentials& credentials);

  // Returns nothing if a login must come first.
  const std::optional<Token>& current() const { return current_; }
  // Stores the result of a login. The text is empty if authentication is disabled.
  void Store(std::string text) { current_ = Token{std::move(text), ++logins_}; }
  // Takes the error of a call that sent `used`. Returns whether another token could succeed.
  bool Reject(const Token& used, const Status& status);

 private:
  const bool has_password_;
  std::optional<Token> current_;
  std::uint64_t logins_ = 0;
};

}  // namespace coppice::client
