#pragma once

#include <algorithm>

#include "common/base/time.h"
#include "common/node/condition.h"

namespace coppice::voter {

// LeaderContact judges how a voter stands with the leader. A voter may hear the leader and yet be
// unable to connect to it. The ReadIndex rounds that an idle voter sends anyway show this, and so
// do the connections for forwarded writes, once they are used. Pure.
class LeaderContact {
 public:
  // An idle voter sends a round every `refresh`. The 2 s leave time to repeat a lost one.
  LeaderContact(Micros election_timeout, Micros refresh)
      : patience_(refresh + std::max(3 * election_timeout, 2 * kSecond)) {}

  node::Contact operator()(const node::ContactEvidence& in) const {
    Time cut_off_at = in.confirmed_at == 0 ? 0 : in.confirmed_at + patience_;
    const char* why = in.connected ? "the leader has not confirmed a recent ReadIndex round"
                                   : "cannot connect to the leader's peer port";
    if (!in.leads && in.forwarding_down_since < cut_off_at - patience_) {
      cut_off_at = in.forwarding_down_since + patience_;
      why = "cannot connect to the leader's peer port to forward writes";
    }
    const bool cut_off = in.now >= cut_off_at;
    return {.has_leader = in.knows_leader,
            .has_route = true,
            .current = in.knows_leader && in.caught_up && !cut_off,
            .cut_off = cut_off ? why : nullptr,
            .changes_at = cut_off ? kNever : cut_off_at};
  }

 private:
  Micros patience_;
};

}  // namespace coppice::voter
