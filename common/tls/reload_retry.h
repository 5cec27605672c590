#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "common/base/time.h"

namespace coppice::tls {

// ReloadRetry decides when a failed reload is repeated although no file has changed, and which
// failures are logged. The cause may lie outside the files: a lack of descriptors, an ACL, a
// network file system. Pure.
class ReloadRetry {
 public:
  bool IsDue(Time now) const { return now >= retry_at_; }

  void OnSuccess() { *this = ReloadRetry(); }
  // The attempt took `took`, and ended at `now`. Returns true if the failure is to be logged.
  bool OnFailure(Time now, Micros took, std::string_view error) {
    retry_at_ = now + std::clamp(kPauseFactor * took, kPauseMin, kPauseMax);
    if (error == logged_error_ && now - logged_at_ < kLogEvery) return false;
    logged_error_ = error;
    logged_at_ = now;
    return true;
  }

 private:
  // An attempt blocks an event loop, and a large CRL is slow to parse.
  static constexpr Micros kPauseFactor = 100;
  static constexpr Micros kPauseMin = kSecond;
  static constexpr Micros kPauseMax = 30 * kSecond;
  static constexpr Micros kLogEvery = 600 * kSecond;

  Time retry_at_ = kNever;
  Time logged_at_ = 0;
  std::string logged_error_;
};

}  // namespace coppice::tls
