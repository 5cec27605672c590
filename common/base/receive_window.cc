#include "common/base/receive_window.h"

#include <algorithm>

namespace coppice {
namespace {

constexpr std::int64_t kWindowGain = 4;
constexpr std::int64_t kGrantBytes = 512 << 10;  // always worth a frame
// A sender aborts a stream that gets no credit for a minute, so a shrinking window still returns
// some at this interval.
constexpr Micros kGrantInterval = 5 * kSecond;

}  // namespace

void ReceiveWindow::Consume(Time now, Micros round_trip, std::size_t bytes) {
  const auto taken = static_cast<std::int64_t>(bytes);
  open_ -= taken;
  unreturned_ += taken;
  if (round_trip <= 0) return;
  if (const Micros elapsed = now - period_start_; elapsed >= round_trip) {
    previous_bytes_ = period_bytes_ * round_trip / elapsed;
    period_bytes_ = 0;
    period_start_ = now;
  }
  period_bytes_ = std::min<std::int64_t>(period_bytes_ + taken, kBytesMax);
}

std::uint32_t ReceiveWindow::Grant(Time now, std::size_t size_max, std::uint64_t needed) {
  const auto most = static_cast<std::int64_t>(std::min(size_max, kBytesMax));
  const std::int64_t wanted = kWindowGain * std::max(previous_bytes_, period_bytes_);
  const std::int64_t size = std::max<std::int64_t>(initial_, std::min(wanted, most));
  const bool completes = needed <= static_cast<std::uint64_t>(size);
  std::int64_t due = (completes ? static_cast<std::int64_t>(needed) : size) - open_;
  if (!completes && due < std::min(size / 2, kGrantBytes)) {
    const bool overdue = open_ > initial_ && now - granted_at_ >= kGrantInterval;
    due = overdue ? unreturned_ * 3 / 4 : 0;
  }
  if (due <= 0) return 0;
  due = std::min<std::int64_t>(due, UINT32_MAX);
  open_ += due;
  unreturned_ = 0;
  granted_at_ = now;
  return static_cast<std::uint32_t>(due);
}

}  // namespace coppice
