#pragma once

#include <cstdint>
#include <string_view>

#include "common/api/load/delay_source.h"
#include "proxy/pool/pool.h"
#include "proxy/requests/coalescer.h"

namespace coppice::proxy {

// TripDelays follows where a proxy loop's requests are, for the slow-request log. A request that
// its first backend answers costs only the two stores of its Leg. Thread: its loop's.
class TripDelays final : public api::DelaySource {
 public:
  TripDelays(const Coalescer& coalescer, const Pool& pool) : coalescer_(coalescer), pool_(pool) {}

  // Ends the trip's current leg at `at`, and begins the next.
  void Move(Trip& trip, Time at, Leg next) const {
    if (trip.leg.since != 0) ExplainLeg(trip, trip.leg.since, at, trip.earlier);
    trip.leg = next;
  }

  load::Delays Explain(WaitPath path, std::uint64_t group, Time from, Time now) const override;
  std::string_view NodeName(NodeId node) const override;

 private:
  void ExplainLeg(const Trip& trip, Time from, Time to, load::Delays& out) const;

  const Coalescer& coalescer_;
  const Pool& pool_;
};

}  // namespace coppice::proxy
