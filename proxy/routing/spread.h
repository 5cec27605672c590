#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>

#include "common/base/rng.h"
#include "common/base/time.h"

namespace coppice::proxy {

// A healthy, near backend that could take a costly read.
struct SpreadCandidate {
  std::uint32_t id = 0;
  std::uint32_t rank = 0;  // lower is preferred
  bool voter = false;
  bool busy = false;          // it reports no spare time
  std::size_t in_flight = 0;  // costly reads of this loop
  Micros latency = 0;         // of the recent ones; 0: unknown
};

// Chooses the least loaded of `candidates`, which is not empty, for a costly read (ADR 0018).
//
// Those of the best rank share the reads. While all of them are busy, the next rank shares too, and
// so on. Busy learners keep their share, or they would idle until their next report. Busy voters do
// not, unless they have the best rank.
//
// The fewest reads in flight decide. Ties are common when many loops have few reads each, and are
// drawn with weights that favor low latency: always taking the lowest would make all loops pick the
// same node. Pure.
inline const SpreadCandidate& Spread(std::span<const SpreadCandidate> candidates,
                                     std::uint64_t seed) {
  std::uint32_t first_rank = UINT32_MAX;
  std::uint32_t last_rank = UINT32_MAX;
  for (const SpreadCandidate& each : candidates) {
    first_rank = std::min(first_rank, each.rank);
    if (!each.busy) last_rank = std::min(last_rank, each.rank);
  }
  const SpreadCandidate* best = &candidates.front();
  std::pair<std::size_t, Micros> least{SIZE_MAX, 0};
  for (const SpreadCandidate& each : candidates) {
    if (each.rank > last_rank || (each.voter && each.busy && each.rank > first_rank)) continue;
    const auto draw = static_cast<Micros>(Mix64(seed + each.id) % 1024);
    const std::pair load(each.in_flight, draw * (each.latency + 1));
    if (load >= least) continue;
    least = load;
    best = &each;
  }
  return *best;
}

}  // namespace coppice::proxy
