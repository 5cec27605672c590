#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "test/sim/clients/record.h"
#include "test/sim/clients/shared.h"
#include "test/sim/ports.h"

namespace coppice::sim {

// Returns one of the two passwords that a user may have. Few passwords mean few bcrypt runs.
std::string PasswordOf(std::string_view user, bool second);

// Account holds one user's token. Like a client library, it logs in when a request is refused for
// its token, and drops the token when it hears that authentication is off.
// Thread: one. The world and `shared` outlive it.
class Account final : private CallEvents {
 public:
  Account(ClientWorld& world, Shared& shared, std::string user, Rng rng);

  bool is_root() const { return user_ == "root"; }
  // Returns the login for the next call; null: it has none. A user other than root sometimes gets
  // an earlier one, which may have expired or been revoked.
  const LoginRecord* Pick();
  // Returns whether `error` says that the call's login, `used`, was missing or invalid.
  bool OnError(const LoginRecord* used, std::string_view error);
  // `with_token`: it sends its current token along, as the Go client does.
  void LogIn(bool with_token = true);

 private:
  void OnMessage(std::string_view message) override;
  void OnEnd(const CallEnd& end) override;

  ClientWorld& world_;
  Shared& shared_;
  const std::string user_;
  Rng rng_;
  bool second_password_ = false;
  const LoginRecord* current_ = nullptr;
  std::vector<const LoginRecord*> earlier_;
  LoginRecord* attempt_ = nullptr;  // the history's
  std::unique_ptr<Call> call_;
  Time retry_at_ = 0;
};

// Puts the token of `account`, which may be null, into `options` and returns its login.
const LoginRecord* Authorize(Account* account, CallOptions& options);

}  // namespace coppice::sim
