#pragma once

#include <string>

#include "common/base/log.h"
#include "common/base/time.h"
#include "common/node/condition.h"

namespace coppice::learner {

// UpstreamContact judges how a learner stands with the leader, of which only its ReadIndex rounds
// tell. It logs why the registry refuses the learner. Thread: the core loop's.
class UpstreamContact {
 public:
  explicit UpstreamContact(Micros staleness_max) : staleness_max_(staleness_max) {}

  node::Contact operator()(const node::ContactEvidence& in) {
    if (in.refusal != refusal_) {
      refusal_ = in.refusal;
      if (!refusal_.empty()) {
        COPPICE_LOG(kWarn, "this learner is not in the registry, and not ready: {}", refusal_);
      }
    }
    const bool fresh = in.fresh_as_of != 0 && in.now - in.fresh_as_of <= staleness_max_;
    return {.has_leader = in.confirmed,
            .has_route = in.has_upstream,
            .current = fresh && refusal_.empty(),
            .changes_at = fresh ? in.fresh_as_of + staleness_max_ + 1 : kNever};
  }

 private:
  Micros staleness_max_;
  std::string refusal_;
};

}  // namespace coppice::learner
