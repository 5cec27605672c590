#include "proxy/requests/trip_delays.h"

#include <algorithm>
#include <bit>

namespace coppice::proxy {

void TripDelays::ExplainLeg(const Trip& trip, Time from, Time to, load::Delays& out) const {
  if (trip.leg.node != NodeId()) {
    return pool_.waits().Explain(trip.leg.node, trip.path, from, to, out);
  }
  const bool leaderless = pool_.up() > 0 && (trip.want.leader || !pool_.HasLeader());
  load::AddDelay(out, {leaderless ? WaitStage::kNoLeader : WaitStage::kNoBackend, {}, to - from});
}

load::Delays TripDelays::Explain(WaitPath /*path*/, std::uint64_t group, Time from,
                                 Time now) const {
  const Trip* const trip = coalescer_.LastTrip(std::bit_cast<GroupId>(group));
  if (trip == nullptr) return {};
  const Time since = trip->leg.since == 0 ? now : std::max(trip->leg.since, from);
  load::Delays delays;
  Micros left = since - from;  // the client may have joined the group after some of its legs
  for (load::Delay delay : trip->earlier) {
    delay.time = std::min(delay.time, left);
    left -= delay.time;
    load::AddDelay(delays, delay);
  }
  load::AddDelay(delays, {WaitStage::kQueue, {}, left});
  ExplainLeg(*trip, since, now, delays);
  return delays;
}

std::string_view TripDelays::NodeName(NodeId node) const {
  const replica::Registry::Node* const found = pool_.registry().Find(node);
  return found == nullptr ? std::string_view() : found->registration.name;
}

}  // namespace coppice::proxy
