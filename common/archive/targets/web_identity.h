#pragma once

#include <mutex>

#include "common/archive/targets/http.h"
#include "common/archive/targets/session_cache.h"

namespace coppice::archive {

// WebIdentityKeys gets temporary credentials from STS, with AssumeRoleWithWebIdentity, and renews
// them as they are used. Thread: built on main's, then any.
class WebIdentityKeys {
 public:
  explicit WebIdentityKeys(const WebIdentity& identity)
      : identity_(identity), http_(identity.trust) {}

  // May block. It fails only if STS does and there are no earlier credentials.
  StatusOr<S3Credentials> Current();
  void Refused(const S3Credentials& refused);
  void Cancel() { http_.Cancel(); }

 private:
  StatusOr<S3Session> AssumeRole();

  const WebIdentity identity_;
  HttpClient http_;
  std::mutex mutex_;
  SessionCache cache_;  // guarded by mutex_
};

}  // namespace coppice::archive
