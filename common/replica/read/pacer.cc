#include "common/replica/read/pacer.h"

#include <algorithm>

#include "common/base/rng.h"

namespace coppice::replica {

void Pacer::Arrived(Time now, std::uint64_t connection) {
  if (now - window_from_ >= kWindow) BeginWindow(now);
  seen_.set(Mix64(connection) % seen_.size());
  ++batch_;
  unanswered_max_ = std::max(unanswered_max_, ++unanswered_);
}

// A burst is more unanswered reads than connections. The pause alone cannot cause one, because a
// batch leaves at half that size.
void Pacer::BeginWindow(Time now) {
  connections_ = now - window_from_ < 2 * kWindow ? seen_.count() : 0;
  clients_ = std::max(connections_, unanswered_max_);
  burst_windows_ = connections_ > 0 && unanswered_max_ > connections_ ? burst_windows_ + 1 : 0;
  unanswered_max_ = 0;
  seen_.reset();
  window_from_ = now;
}

Time Pacer::Due() const {
  if (connections_ < kConnectionsMin || 2 * batch_ >= clients_) return 0;
  return sent_at_ +
         (burst_windows_ >= kBurstWindows ? kPauseMax : std::min(2 * latency_, kPauseMax));
}

}  // namespace coppice::replica
