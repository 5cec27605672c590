#include "voter/stamps/voter_clocks.h"

#include <algorithm>
#include <cstdlib>

#include "absl/container/inlined_vector.h"
#include "common/mvcc/types/stamp_entry.h"

namespace coppice::voter {
namespace {

// Within this distance of the median, the own clock is used: it has no error from the network.
constexpr Micros kOwnClockTolerance = 25 * kMillisecond;
constexpr Micros kClocksDisagree = kSecond;

Micros PlausibleWall(Micros wall) {
  return std::clamp<Micros>(wall, 1, mvcc::kStampTimeMax);
}

}  // namespace

void VoterClocks::Heard(Time now, NodeId peer, Micros wall) {
  auto& readings = readings_[peer];
  std::shift_right(readings.begin(), readings.end(), 1);
  readings.front() = {PlausibleWall(wall), now};
}

// A delayed message makes the clock look slow, so the highest estimate is the best.
Micros VoterClocks::Estimate(Time now, NodeId peer) const {
  const auto found = readings_.find(peer);
  if (found == readings_.end()) return 0;
  Micros best = 0;
  for (const Reading& reading : found->second) {
    if (reading.wall == 0 || now - reading.at > kReadingLife) continue;
    best = std::max(best, PlausibleWall(reading.wall + now - reading.at));
  }
  return best;
}

std::optional<VoterClocks::Median> VoterClocks::Read(
    Time now, Micros own_wall, NodeId self, const raft::Configuration& configuration) const {
  const Micros own = PlausibleWall(own_wall);
  absl::InlinedVector<Micros, 8> clocks{own};
  bool alone = true;
  for (const NodeId voter : configuration.voters) {
    if (voter == self) continue;
    alone = false;
    if (const Micros wall = Estimate(now, voter); wall != 0) clocks.push_back(wall);
  }
  if (clocks.size() == 1 && !alone) return std::nullopt;
  std::ranges::sort(clocks);
  // The earlier of two, because a time that is too late holds up all later stamps.
  const Micros median = clocks[(clocks.size() - 1) / 2];
  return Median{std::abs(own - median) <= kOwnClockTolerance ? own : median,
                clocks.size() == 2 && clocks[1] - clocks[0] > kClocksDisagree};
}

}  // namespace coppice::voter
