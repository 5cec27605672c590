#pragma once

#include <cstdint>
#include <optional>

#include "common/base/status.h"
#include "common/base/time.h"

namespace coppice::proxy {

// ResolverLease decides which calls keep one key in the store for as long as the proxy runs: it
// grants a lease, puts the key, renews the lease, and starts again if the lease is lost. It retries
// every failed call, which is safe: a repeated grant only leaves an empty lease to expire.
// Pure. At most one call is in flight.
class ResolverLease {
 public:
  enum class Call : std::uint8_t { kGrant, kPut, kRenew, kRevoke };
  struct Answer {
    Status status;
    std::int64_t id = 0;     // of a grant
    std::int64_t ttl_s = 0;  // of a grant or a renewal; not positive if the lease is gone
  };
  enum class Event : std::uint8_t { kNone, kRegistered, kLost, kFailed };

  static constexpr Micros kRetryPause = 500 * kMillisecond;
  static constexpr Micros kStopWaitMax = 2 * kSecond;

  // Returns the call to make now, if any. Each call gets one OnAnswer.
  std::optional<Call> Take(Time now);
  Event OnAnswer(Time now, const Answer& answer);
  // Revokes the lease, which deletes the key.
  void Stop(Time now);

  // Whether the revocation is done, unnecessary, or has taken too long.
  bool Stopped(Time now) const { return now >= stop_at_; }
  // When Take or Stopped has something new to say, unless an answer comes first.
  Time NextDeadline() const;
  std::int64_t id() const { return id_; }

 private:
  Call next_ = Call::kGrant;  // or the one in flight
  bool in_flight_ = false;
  std::int64_t id_ = 0;  // 0: no lease
  Micros renew_interval_ = 0;
  Time sent_at_ = 0;
  Time due_ = 0;
  Time stop_at_ = kNever;
};

}  // namespace coppice::proxy
