#pragma once

#include <memory>
#include <optional>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "learner/archive/confirm_schedule.h"

namespace coppice::node {
class StoreTier;
}

namespace coppice::learner {

// TimeConfirmer has the leader log the voters' time while nothing is written. Only a later stamp
// proves that an archive has every write up to a time (ADR 0064). Thread: the core loop's.
class TimeConfirmer {
 public:
  explicit TimeConfirmer(node::StoreTier& tier) : tier_(tier) {}

  // Call it at least once a second while a chain is recorded, with the chain's last revision.
  void Step(Time now, Revision revision);

 private:
  node::StoreTier& tier_;
  std::optional<ConfirmSchedule> schedule_;                       // from the first step on
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();  // for the task on an I/O loop
};

}  // namespace coppice::learner
