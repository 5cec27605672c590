#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "common/base/budget.h"
#include "common/base/status.h"
#include "common/io/activity.h"
#include "common/io/loop.h"

namespace coppice::io {

// Reservation is a large message's share of one of the budget's pools, or its place in the queue
// for one (docs/internals/queues.md). Callbacks run on the loop, never from within a method, and
// may destroy it. Thread: the loop's.
class Reservation {
 public:
  static constexpr std::size_t kExemptBytes = 64U << 10;  // responses up to this need none
  // What a response buffers while it leaves in parts.
  static constexpr std::size_t kStreamBytes = 1U << 20;
  // A larger response to a read always leaves in parts.
  static constexpr std::size_t kWholeBytesMax = 4U << 20;

  // Without a budget, everything is granted.
  Reservation(Loop& loop, Budget* budget, const Origin& client,
              Budget::Pool pool = Budget::Pool::kSending);
  ~Reservation();
  Reservation(const Reservation&) = delete;
  Reservation& operator=(const Reservation&) = delete;

  // At most once. If this returns false, `on_granted` follows, and until then `on_waiting`
  // each second.
  bool Acquire(std::size_t bytes, std::function<void()> on_granted,
               std::function<void()> on_waiting = nullptr);
  bool waiting() const { return on_granted_ != nullptr; }
  // As ByteSemaphore::Permit's. A worker thread may call it.
  bool TryResize(std::size_t bytes) { return !permit_ || permit_->TryResize(bytes); }
  void Shrink(std::size_t bytes_max) {
    if (permit_ && bytes_max < permit_->bytes()) permit_->TryResize(bytes_max);
  }

  // Returns the bytes that the reader has taken, plus any constant, or nothing if it has none to
  // take.
  using Progress = std::function<std::optional<std::uint64_t>()>;
  // Calls `evict` once if the reader stops for seconds while other responses wait for memory.
  // In the receiving pool, the same holds for the sender and other requests.
  void EvictIfStalled(Progress progress, std::function<void(const Status&)> evict);

 private:
  void ScheduleCheck();
  void Check();

  Loop& loop_;
  Budget* const budget_;
  std::optional<ByteSemaphore::Permit> permit_;
  std::shared_ptr<std::function<void()>> on_granted_;
  std::function<void()> on_waiting_;
  Progress progress_;
  std::function<void(const Status&)> evict_;
  std::optional<std::uint64_t> last_progress_;
  const bool forwarded_;
  const bool request_;
  std::uint64_t completions_ = 0;  // as of the last progress
  int stalled_checks_ = 0;
  Loop::TimerId timer_ = 0;
};

}  // namespace coppice::io
