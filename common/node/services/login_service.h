#pragma once

#include <memory>
#include <string>

#include "absl/container/flat_hash_set.h"
#include "common/api/node.h"
#include "common/node/requests/password_work.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/method_table.h"
#include "common/process/host.h"

namespace coppice::node {

// LoginService answers Authenticate at any voter or learner, without a log entry: a ReadIndex
// round, bcrypt on a worker thread, and then a second look at the user. It remembers a correct
// password as a keyed digest, because the Go client logs in again for every stream. At the leader
// it also takes the nodes' reports of tokens in use. Thread: its I/O loop's.
class LoginService {
 public:
  LoginService(StateAccess& state, PasswordWork& work, process::Host* host)
      : state_(state), work_(work), host_(host) {}
  void Register(MethodTable& table);

 private:
  struct Attempt;
  using AttemptPtr = std::shared_ptr<Attempt>;

  void Authenticate(const api::Request& request, const pb::AuthenticateRequest& parsed,
                    std::unique_ptr<api::Replier> replier);
  void AskEtcd(const api::Request& request, const AttemptPtr& attempt, const auth::Rules& rules,
               std::unique_ptr<api::Replier> replier);
  void Verify(const AttemptPtr& attempt, const auth::Rules& rules,
              std::unique_ptr<api::Replier> replier);
  void Finish(Attempt& attempt, api::Replier& replier);
  void Reject(const Attempt& attempt, const Status& why, api::Replier& replier);
  StatusOr<std::string> NewSimpleToken(const Attempt& attempt, const auth::Rules& rules);
  void SessionsUsed(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
  PasswordWork& work_;
  process::Host* const host_;
  std::string digest_key_;                       // drawn at the first login
  absl::flat_hash_set<std::string> remembered_;  // digests of a hash and its password
};

}  // namespace coppice::node
