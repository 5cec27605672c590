#include "common/node/core/idle_trim.h"

#include <algorithm>

namespace coppice::node {

void IdleTrim::Wrote(Time now, std::size_t bytes) {
  held_ = std::min(held_ + bytes, cache_bytes_);
  written_ += bytes;
  if (written_ < kBusyBytes) return;
  written_ = 0;
  due_ = now + kIdleAfter;
}

std::optional<std::size_t> IdleTrim::Step(Time now) {
  if (now < due_) return std::nullopt;
  if (held_ > kKeptBytes + kSliceBytes) {
    held_ -= kSliceBytes;
    due_ = now + kSlicePause;
    return held_;
  }
  held_ = std::min(held_, kKeptBytes);
  written_ = 0;
  due_ = now + kIdleAfter;
  return kKeptBytes;
}

}  // namespace coppice::node
