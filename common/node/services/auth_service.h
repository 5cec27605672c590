#pragma once

#include <memory>

#include "common/api/node.h"
#include "common/auth/change.h"
#include "common/node/requests/password_work.h"
#include "common/node/requests/state_access.h"
#include "common/node/services/auth_requests.h"
#include "common/node/services/method_table.h"
#include "common/process/host.h"

namespace coppice::node {

// AuthService answers etcd's requests that read or change users and roles. The leader hashes a new
// password before it proposes the change, so the log never has one in the clear. All reads are
// linearizable. Thread: its I/O loop's.
class AuthService {
 public:
  AuthService(StateAccess& state, PasswordWork& work, process::Host* host)
      : state_(state), work_(work), host_(host) {}
  void Register(MethodTable& table);
  StatusOr<ParsedAuthChange> Parse(const api::Request& request) {
    return ParseAuthChange(request, state_.authenticator().settings().bcrypt_cost);
  }

 private:
  void Change(const api::Request& request, ParsedAuthChange& parsed,
              std::unique_ptr<api::Replier> replier);
  void HashAndPropose(const api::Request& request, ParsedAuthChange parsed,
                      std::unique_ptr<api::Replier> replier);
  void KeepPassword(const api::Request& request, const auth::Change& change,
                    std::unique_ptr<api::Replier> replier);
  void Propose(const api::Request& request, const auth::Change& change,
               std::unique_ptr<api::Replier> replier);
  template <typename Request, typename Response>
  void Query(const api::Request& request, std::unique_ptr<api::Replier> replier);

  StateAccess& state_;
  PasswordWork& work_;
  process::Host* const host_;
};

}  // namespace coppice::node
