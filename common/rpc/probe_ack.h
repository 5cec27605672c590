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
// `moved` is the connection's total of DATA bytes in both directions, and `unsent` is the size of
// the responses that wait to be sent. Those count again for each probe until they have left: the
// client grows its window by at most one step for each acknowledgement. Pure.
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
  bool Withhold(std::uint64_t moved, std::uint64_t unsent, Micros round_trip) {
    if (withheld_) return false;
    withheld_ = moved + unsent < moved_ + kBytesMax && round_trip <= kRoundTripMax;
    moved_ = moved;
    return withheld_;
  }
  bool IsDue(std::uint64_t moved, std::uint64_t unsent) const {
    return withheld_ && moved + unsent >= moved_ + kBytesMax;
  }
  // Returns whether an acknowledgement was withheld. The caller sends it.
  bool Release(std::uint64_t moved) {
    if (withheld_) moved_ = moved;
    return std::exchange(withheld_, false);
  }

 private:
  std::uint64_t moved_ = 0;  // at the last probe or release
  bool withheld_ = false;
};

}  // namespace coppice::rpc
