#pragma once

#include <algorithm>

#include "common/base/time.h"

// How ReadIndex rounds overlap and pause, in an I/O loop and at each hop.
namespace coppice::replica {

// So many rounds with waiting reads may be in flight without pacing.
constexpr int kUnpacedRounds = 2;

// Returns when one more may start, given when the oldest and the newest in flight did. A fast
// upstream answers before that. Waiting for a slow one would add its latency again at every hop;
// this adds a sixteenth of it, and keeps about 16 rounds in flight.
constexpr Time NextOverlapAt(Time oldest, Time newest) {
  return newest + std::clamp<Micros>((newest - oldest) / 16, 50 * kMillisecond, kSecond);
}

// The most that all hops together hold a read so that it shares a round. Each tells the next how
// much of it is used.
constexpr Micros kReadPauseMax = 5 * kMillisecond;
// The most of it that a read's slack may be (ReadSlack).
constexpr Micros kReadSlackMax = 2 * kMillisecond;

// `since` is when the first read of a batch arrived, less its earlier pauses; kNever without reads.
constexpr Time PausesEndAt(Time since) {
  return since == kNever ? kNever : since + kReadPauseMax;
}
constexpr Micros PausedFor(Time since, Time now) {
  return std::min(now - std::min(since, now), kReadPauseMax);
}

}  // namespace coppice::replica
