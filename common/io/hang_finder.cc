#include "common/io/hang_finder.h"

#include <algorithm>
#include <utility>

namespace coppice::io {

HangFinder::Verdict HangFinder::Step(const Sample& sample) {
  const Micros used = sample.cpu - std::exchange(cpu_, sample.cpu);
  const bool idle = kind_ != ThreadKind::kLoop && sample.turn % 2 == 0;
  if (std::exchange(turn_, sample.turn) != sample.turn || idle) {
    age_ = busy_ = blocked_ = all_blocked_ = 0;
    return Verdict::kHealthy;
  }
  age_ += kInterval;
  busy_ += std::clamp<Micros>(used, 0, kInterval);
  blocked_ = used != 0 ? 0 : blocked_ + kInterval;
  const bool engine_helps = sample.engine_ran && kind_ != ThreadKind::kLoop;
  all_blocked_ = used != 0 || engine_helps ? 0 : all_blocked_ + kInterval;

  if (timeout_ != 0 && std::max(all_blocked_, Spinning()) >= timeout_) return Verdict::kFatal;
  Micros limit = kind_ == ThreadKind::kBackgroundWorker ? kBackgroundLimit : kUrgentLimit;
  if (timeout_ != 0) limit = std::min(limit, timeout_ / 2);
  return stalled() >= limit ? Verdict::kUnhealthy : Verdict::kHealthy;
}

// Writes wait for an urgent worker whatever the engine does meanwhile.
Micros HangFinder::stalled() const {
  return std::max(kind_ == ThreadKind::kBackgroundWorker ? all_blocked_ : blocked_, Spinning());
}

Micros HangFinder::Spinning() const {
  // The age catches a loop that polls for something, sleeping in between.
  if (kind_ == ThreadKind::kLoop) return std::max(busy_, age_ - kTaskMax);
  return kind_ == ThreadKind::kUrgentWorker ? std::max<Micros>(busy_ - kTaskMax, 0) : 0;
}

}  // namespace coppice::io
