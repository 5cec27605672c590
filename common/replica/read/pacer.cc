#include "common/replica/read/pacer.h"

#include <algorithm>

#include "common/base/rng.h"

namespace coppice::replica {

void Pacer::Arrived(Time now, std::uint64_t connection) {
  if (now - window_from_ >= kWindow) BeginWindow(now);
  seen_.set(Mix64(connection) % seen_.size());
  ++arrived_;
  ++batch_;
  unanswered_max_ = std::max(unanswered_max_, ++unanswered_);
}

// A burst is more unanswered reads than there are connections, or than arrive in two of the longest
// pauses on average. The pause alone causes neither, because it gathers at most half as many.
bool Pacer::HadBurst() const {
  if (connections_ < kConnectionsMin) return unanswered_max_ > kPipelinedMin;
  const std::size_t in_two_pauses = arrived_ * 2 * kReadPauseMax / kWindow;
  return unanswered_max_ > std::min(connections_, std::max(in_two_pauses, kBurstMin));
}

void Pacer::BeginWindow(Time now) {
  const bool continues = now - window_from_ < 2 * kWindow;
  connections_ = continues ? seen_.count() : 0;
  clients_ = std::max(connections_, unanswered_max_);
  bursts_ <<= 1;
  bursts_[0] = HadBurst();
  if (!continues) bursts_.reset();
  bursting_ = bursts_.count() >= kBurstWindows;
  arrived_ = 0;
  unanswered_max_ = 0;
  seen_.reset();
  window_from_ = now;
}

Time Pacer::Due() const {
  const bool paces = connections_ >= kConnectionsMin || (bursting_ && paces_pipelines_);
  if (!paces || 2 * batch_ >= clients_) return 0;
  if (!bursting_ && 2 * latency_ < kReadPauseMax) return sent_at_ + 2 * latency_;
  return sent_at_ + kReadPauseMax - (sent_at_ + wall_offset_) % kReadPauseMax;
}

}  // namespace coppice::replica
