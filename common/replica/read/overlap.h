#pragma once

#include <algorithm>

#include "common/base/time.h"

// How ReadIndex rounds overlap, in an I/O loop's queue and at each hop.
namespace coppice::replica {

// So many rounds with waiting reads may be in flight without pacing.
constexpr int kUnpacedRounds = 2;

// Returns when one more may start, given when the oldest and the newest in flight did. A fast
// upstream answers before that. Waiting for a slow one would add its latency again at every hop;
// this adds a sixteenth of it, and keeps about 16 rounds in flight.
constexpr Time NextOverlapAt(Time oldest, Time newest) {
  return newest + std::clamp<Micros>((newest - oldest) / 16, 50 * kMillisecond, kSecond);
}

}  // namespace coppice::replica
