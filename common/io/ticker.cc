#include "common/io/ticker.h"

#include <algorithm>
#include <utility>

namespace coppice::io {

Ticker::Ticker(Loop& loop, std::function<void(Micros)> tick)
    : loop_(loop), tick_(std::move(tick)) {}

Ticker::~Ticker() {
  if (timer_ != 0) loop_.Cancel(timer_);
}

void Ticker::EndRest() {
  if (std::exchange(resting_, false)) At(std::max(ticked_at_ + kInterval, loop_.now()));
}

void Ticker::TickNow() {
  At(loop_.now());
}

// A tick is never postponed.
void Ticker::At(Time when) {
  if (when >= due_) return;
  if (timer_ != 0) loop_.Cancel(timer_);
  due_ = when;
  timer_ = loop_.RunAt(when, [this] { Fire(); });
}

void Ticker::Fire() {
  const Time now = ticked_at_ = loop_.now();
  timer_ = 0;
  resting_ = false;
  tick_(now - std::exchange(due_, kNever));
  resting_ = may_rest_ && may_rest_();
  At(resting_ ? now - now % kRestInterval + kRestInterval : now + kInterval);
}

}  // namespace coppice::io
