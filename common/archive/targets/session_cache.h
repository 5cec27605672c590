#pragma once

#include <optional>

#include "common/archive/targets/s3_text.h"
#include "common/base/time.h"

namespace coppice::archive {

// SessionCache holds temporary credentials, and says when to renew them: after half of their life.
// It gives them up only when S3 refuses them, so neither an outage of STS nor a wrong clock ends
// them early. Times are microseconds since 1970. Pure.
class SessionCache {
 public:
  // Whether the caller should ask STS now. While there are credentials, one caller a minute is.
  bool BeginRenewal(Micros now);
  void Renewed(Micros now, S3Session session);
  // Has no effect if they have been replaced meanwhile.
  void Refused(const S3Credentials& refused);

  const std::optional<S3Credentials>& credentials() const { return credentials_; }

 private:
  std::optional<S3Credentials> credentials_;
  Micros renew_at_ = 0;
};

}  // namespace coppice::archive
