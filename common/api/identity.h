#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/api/node.h"
#include "common/auth/access.h"
#include "common/base/status.h"
#include "common/rpc/server.h"

namespace coppice::api {

// Returns who a call claims to be. The views live as long as the call.
Principal PrincipalOf(const rpc::Call& call);

// Identity is the caller of a long call: a stream, or a wait for a lock. Once its token has been
// accepted, the call goes on as that user even if the token expires, because most clients never log
// in again for an open stream. It still ends with the user's password, and each of its requests is
// checked against the user's current roles. Thread: the loop's.
class Identity {
 public:
  // `authenticator` may be null. Only the destructor may run after it is gone.
  Identity(Authenticator* authenticator, const rpc::Call& call);
  Identity(const Identity&) = delete;
  Identity& operator=(const Identity&) = delete;

  // Until the signature of its JWT has been verified, access() refuses the caller. Requests need
  // not wait for that, as the node screens them.
  bool screened() const { return screened_; }
  // Calls `done` once screened(), or with an error if too many tokens are waiting; not at all if
  // this is destroyed first. Only while !screened().
  void AfterScreening(std::function<void(const Status&)> done);

  // The views are valid until the next call of a method.
  Principal principal();
  // Sets the principal and the origin.
  void SetCaller(Request& request);
  // Under the newest rules. Valid until the authenticator is next used.
  const auth::Access& access();
  // As Authenticator::Refuse. `method` is a literal.
  Status Refuse(mvcc::Error error, const char* method);

 private:
  void StartScreening();
  void OnScreened(const StatusOr<Principal>& principal);
  void Pin();

  Authenticator* const authenticator_;
  const io::Origin origin_;
  std::string token_;  // until it is accepted
  std::string name_;
  io::AuthenticatedBy by_ = io::AuthenticatedBy::kNone;
  std::uint64_t epoch_ = 0;
  std::shared_ptr<void> in_use_;
  bool screened_ = true;
  // Set while the verifier has the token; it drops its waiter when this is gone.
  std::shared_ptr<std::vector<std::function<void(const Status&)>>> waiting_;
};

}  // namespace coppice::api
