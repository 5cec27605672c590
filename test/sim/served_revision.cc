#include "test/sim/served_revision.h"

#include <fmt/format.h>

#include <utility>

#include "test/sim/machine.h"

namespace coppice::sim {

std::string ServedRevision::Turned(Machine& machine, const Plan& plan) {
  constexpr Micros kCutOffMin = 9 * kSecond;  // the first turn itself takes time
  const Time now = machine.clock().Now();
  if (const std::size_t starts = machine.started_at().size(); starts != starts_) {
    starts_ = starts;
    started_at_ = now;
    serving_ = false;
    // These faults may have hit the served mark, or the log.
    if (machine.damaged || plan.Has(FaultKind::kDiskError) || plan.Has(FaultKind::kDiskFull))
      Forget();
  }
  const learner::Learner* const learner = machine.learner();
  if (learner != nullptr && learner->replaced()) {
    Forget();
    return {};
  }
  node::StoreTier& tier = *machine.tier_of_store();
  if (!tier.facts().condition.has_data()) return {};
  const bool cut_off =
      learner != nullptr && !learner->tail().sink().rooted() && now - started_at_ >= kCutOffMin;
  if (!std::exchange(serving_, true) && cut_off) Forget();
  const Revision before = highest_;
  tier.core().store().Visit([this](const mvcc::ReadView& view) { highest_ = view.revision; });
  if (highest_ >= before) return {};
  return fmt::format("{} serves revision {} after it has served {}", machine.name(), highest_,
                     before);
}

}  // namespace coppice::sim
