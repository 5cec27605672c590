#pragma once

#include <algorithm>
#include <cstdint>

#include "common/api/identity.h"
#include "common/base/time.h"
#include "common/load/rate_limits.h"

namespace coppice::api {

// StreamLimit charges a stream's work to its client's rate limits, and says how long the stream
// must pause (ADR 0046). A reload of the limits ends the pause. Thread: the loop's.
class StreamLimit {
 public:
  // Both outlive this.
  StreamLimit(load::LimitsView& limits, Identity& caller) : limits_(limits), caller_(caller) {}

  // Returns whether a pause begins.
  bool Spend(Time now, int requests, std::uint64_t bytes) {
    return limits_.Refresh() && Charge(now, requests, bytes);
  }
  bool Pauses(Time now) {
    return now < until_ && limits_.Refresh() && limits_.version() == version_;
  }
  // When to ask Pauses again.
  Time NextCheck(Time now) const { return std::min(until_, (now / kSecond + 1) * kSecond); }

 private:
  bool Charge(Time now, int requests, std::uint64_t bytes);

  load::LimitsView& limits_;
  Identity& caller_;
  load::Buckets buckets_;
  std::uint64_t version_ = 0;  // of the limits in buckets_
  Time match_at_ = 0;          // again, because the caller's roles can change
  Time until_ = 0;
  std::uint64_t excess_bytes_ = 0;  // sent above a limit since the last pause
};

}  // namespace coppice::api
