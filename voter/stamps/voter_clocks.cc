#include "voter/stamps/voter_clocks.h"

#include <algorithm>
#include <cstdlib>

#include "absl/container/inlined_vector.h"
#include "common/base/coding.h"
#include "common/mvcc_types/stamp_entry.h"

namespace coppice::voter {
namespace {

// Within this distance of the median, the own clock is used: it has no error from the network.
constexpr Micros kOwnClockTolerance = 25 * kMillisecond;
constexpr Micros kClocksDisagree = kSecond;
constexpr std::size_t kRoundTripsKept = 8;
// The first echoes may be of one frame that a partition held up, even from before a restart.
constexpr std::size_t kRoundTripsNeeded = 3;

Micros PlausibleWall(Micros wall) {
  return std::clamp<Micros>(wall, 1, mvcc::kStampTimeMax);
}

}  // namespace

std::string VoterClocks::Encode(Time now, Micros wall, NodeId peer) const {
  Time echo = 0;
  if (const auto path = paths_.find(peer); path != paths_.end() && path->second.sent_at != 0) {
    echo = path->second.sent_at + (now - path->second.received_at);
  }
  std::string payload;
  for (const std::int64_t field : {wall, now, echo}) PutLe(payload, field);
  return payload;
}

void VoterClocks::Received(Time now, NodeId peer, std::string_view payload, Micros tcp_round_trip) {
  WireReader reader(payload);
  Micros wall = 0;
  Time sent_at = 0;
  Time echo = 0;
  if (!reader.Fixed(wall) || !reader.Fixed(sent_at) || !reader.Fixed(echo)) return;
  Path& path = paths_[peer];
  if (sent_at >= 0 && sent_at < INT64_MAX / 2) {
    path.sent_at = sent_at;
    path.received_at = now;
    if (echo > 0 && now - echo <= kReadingLife) {
      path.round_trips.push_back(std::max<Micros>(now - echo, 0));
    }
    if (path.round_trips.size() > kRoundTripsKept) path.round_trips.pop_front();
  }
  // A delay that counted as distance would make the clock look fast, so the shortest is used.
  const Micros round_trip = path.round_trips.size() < kRoundTripsNeeded
                                ? tcp_round_trip
                                : std::ranges::min(path.round_trips);
  Heard(now - round_trip / 2, peer, wall);
}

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
  const bool disputed = clocks.size() == 2 && clocks[1] - clocks[0] > kClocksDisagree;
  return Median{std::abs(own - median) <= kOwnClockTolerance ? own : median,
                disputed ? clocks[1] - clocks[0] : 0};
}

}  // namespace coppice::voter
