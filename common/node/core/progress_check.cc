#include "common/node/core/progress_check.h"

#include <algorithm>
#include <utility>

namespace coppice::node {

Micros StallTimer::Step(Time now, Index index, bool pending) {
  // A longer gap means that the process was paused.
  const Micros passed = std::min(now - std::exchange(stepped_at_, now), 2 * kSecond);
  const bool moved = std::exchange(index_, index) != index;
  waited_ = !moved && pending ? waited_ + passed : 0;
  return waited_;
}

const char* ProgressCheck::Step(Time now, const Input& input) {
  const Micros waited = timer_.Step(now, input.applied, input.pending || input.needs_snapshot);
  const Micros awaited_etcd = etcd_timer_.Step(now, Index(), input.awaits_etcd);
  if (input.log_full) return "the disk of the Raft log is full";
  if (input.apply_fails) return "what is committed cannot be applied: the log says why";
  if (input.awaits_etcd && input.etcd_unreachable) return "the attached etcd cannot be reached";
  if (awaited_etcd >= kPatience) return kAwaitsEtcd;
  if (waited < kPatience) return nullptr;
  return input.needs_snapshot ? kAwaitsSnapshot
                              : "this node is behind, and has stopped applying entries";
}

}  // namespace coppice::node
