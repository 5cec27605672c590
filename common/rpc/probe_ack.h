#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <utility>

#include "common/base/time.h"

namespace coppice::rpc {

// ProbeAck decides when to acknowledge grpc-go's bandwidth probe, a PING that the client sends
// after every DATA frame unless one is unanswered. Acknowledging at once costs each small response
// a second exchange. On a nearby connection that moves little data, the acknowledgement is
// therefore withheld; it leaves ahead of any data that the client's window could limit (ADR 0036).
//
// `bytes` is the connection's total in both directions, including responses not sent yet. Pure.
class ProbeAck {
 public:
  static constexpr std::array<std::uint8_t, 8> kPayload = {2, 4, 16, 16, 9, 14, 7, 7};
  static constexpr std::uint64_t kBytesMax = 16U << 10;  // a quarter of the smallest window
  // A late acknowledgement delays the growth of the window by a few round trips.
  static constexpr Micros kRoundTripMax = 5 * kMillisecond;

  static bool IsProbe(std::span<const std::uint8_t, 8> payload) {
    return std::equal(payload.begin(), payload.end(), kPayload.begin());
  }

  // A probe has arrived. Returns whether its acknowledgement is withheld.
  bool Withhold(std::uint64_t bytes, Micros round_trip) {
    if (withheld_) return false;
    withheld_ = bytes < bytes_ + kBytesMax && round_trip <= kRoundTripMax;
    bytes_ = bytes;
    return withheld_;
  }
  bool IsDue(std::uint64_t bytes) const { return withheld_ && bytes >= bytes_ + kBytesMax; }
  // Returns whether an acknowledgement was withheld. The caller sends it.
  bool Release(std::uint64_t bytes) {
    if (withheld_) bytes_ = bytes;
    return std::exchange(withheld_, false);
  }

 private:
  std::uint64_t bytes_ = 0;  // at the last probe or release
  bool withheld_ = false;
};

}  // namespace coppice::rpc
