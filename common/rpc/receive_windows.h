#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "common/base/budget.h"

namespace coppice::rpc {

// HTTP/2's default for streams and connections (RFC 9113 section 6.9.2). A larger request gets the
// rest once there is memory for it.
constexpr std::uint32_t kStreamWindow = 65535;

// ReceiveWindows sizes the HTTP/2 windows of one connection, which bound what its client can send
// without admission. The connection window limits the first burst. Before that window is refilled,
// the initial stream window shrinks, so the new credit serves only admitted and small requests.
//
// Only connections that are sending share the memory for windows. Credit cannot be taken back, so
// an idle connection's is either counted in Budget::Inbound::idle_credit or made harmless by a
// throttled stream window. Thread: the loop's.
class ReceiveWindows {
 public:
  static constexpr std::uint32_t kThrottled = 1024;

  // Load describes the connection, in bytes, and the process.
  struct Load {
    std::size_t queued = 0;    // received without admission
    std::size_t arriving = 0;  // admitted requests that are incomplete
    std::size_t open = 0;      // about kThrottled for each open stream
    std::size_t account_max = 0;
    std::uint64_t received = 0;  // since it opened
    bool uploads_wait = false;
  };

  // `budget` outlives this, or is null.
  explicit ReceiveWindows(Budget* budget);
  ~ReceiveWindows();
  ReceiveWindows(const ReceiveWindows&) = delete;
  ReceiveWindows& operator=(const ReceiveWindows&) = delete;

  std::uint32_t stream() const { return stream_; }  // the initial window, as last announced
  void OnAdmitted(std::size_t missing_bytes) { admitted_ += missing_bytes; }
  // Called every few seconds. `credit` is the unused connection window. Returns true if stream()
  // has changed.
  bool Tick(std::uint64_t received, std::size_t credit);

  // A quick check that neither window has to change.
  bool Steady(std::size_t queued, std::size_t credit) const {
    return queued <= kStreamWindow / 4 && stream_ == usual_ && !NeedsCredit(credit);
  }

  // Returns true if stream() has changed.
  bool AdjustStream(const Load& load, std::size_t credit, bool may_grow);

  // Returns the increment of the connection window, or 0. Call AdjustStream first.
  std::size_t Refill(const Load& load, std::size_t credit);

  // Returns what may be queued before requests are refused. An account shrinks as the budget fills,
  // but credit cannot be taken back, so it is honored unless the process is in danger.
  std::size_t QueuedMax(const Load& load) const {
    const bool in_danger = budget_ != nullptr && budget_->used() / 3 > budget_->limit();
    return load.account_max + (in_danger ? kStreamWindow : invited_) +
           std::min(2 * load.open, kThrottledTotalMax);
  }

 private:
  static constexpr std::uint32_t kCrowded = 16U << 10;
  static constexpr std::size_t kConnectionMax = 16U << 20;
  static constexpr std::size_t kThrottledTotalMax = 512U << 10;

  bool Crowded() const { return budget_ != nullptr && budget_->used() > budget_->limit() / 4; }
  bool NeedsCredit(std::size_t credit) const {
    return invited_ == 0 || admitted_ > 0 || credit < connection_ / 2;
  }
  std::size_t FairShare() const;
  void SetSending(bool sending);
  bool CountIdleCredit(std::size_t credit);

  Budget* const budget_;
  bool sending_ = false;    // counted in Budget::Inbound::senders
  bool suspended_ = false;  // throttled, because nothing covers its credit
  std::size_t idle_credit_ = 0;
  std::uint64_t received_at_tick_ = 0;
  std::uint32_t usual_;  // stream_, unless that is throttled
  std::uint32_t stream_;
  std::size_t connection_ = kConnectionMax;
  std::size_t admitted_ = 0;  // since the last refill
  std::size_t invited_ = 0;   // what the credit granted so far lets the client queue
};

}  // namespace coppice::rpc
