#pragma once

#include <cstddef>
#include <cstdint>

#include "common/base/time.h"

namespace coppice {

// ReceiveWindow decides how much credit the receiver of a stream grants. The window is four times
// what the consumer took in the last round trip. It therefore quadruples with each round trip while
// credit is the bottleneck, and stays small for a slow link or a slow consumer (ADR 0034).
//
// Pure. Sizes are in bytes. Thread: its owner's.
class ReceiveWindow {
 public:
  static constexpr std::size_t kBytesMax = 16U << 20;

  // `initial` is the credit that the sender starts with. The window never falls below it.
  explicit ReceiveWindow(std::uint32_t initial = 0) : open_(initial), initial_(initial) {}

  // The consumer took `bytes`. The window does not grow if `round_trip` is 0, for unknown.
  void Consume(Time now, Micros round_trip, std::size_t bytes);
  // Returns the credit to send now, which is 0 until enough is due to be worth a frame. The window
  // grows to at most `size_max`. `needed` is what the stream has beyond the consumed bytes.
  std::uint32_t Grant(Time now, std::size_t size_max, std::uint64_t needed = UINT64_MAX);
  // Bytes granted and not consumed: the most that the receiver may have to buffer.
  std::size_t open() const { return open_ > 0 ? static_cast<std::size_t>(open_) : 0; }

 private:
  std::int64_t open_;  // negative if the sender overdrew its credit
  std::uint32_t initial_;
  Time period_start_ = 0;  // a period lasts one round trip
  std::int64_t period_bytes_ = 0;
  std::int64_t previous_bytes_ = 0;  // per round trip, in the period before
  std::int64_t unreturned_ = 0;      // consumed since the last grant
  Time granted_at_ = 0;
};

}  // namespace coppice
