#include "common/node/core/progress_check.h"

#include <algorithm>
#include <utility>

namespace coppice::node {

const char* ProgressCheck::Step(Time now, const Input& input) {
  // A longer gap means that the process was paused.
  const Micros passed = std::min(now - std::exchange(stepped_at_, now), 2 * kSecond);
  const bool moved = std::exchange(applied_, input.applied) != input.applied;
  waited_ = !moved && (input.pending || input.needs_snapshot) ? waited_ + passed : 0;
  if (input.log_full) return "the disk of the Raft log is full";
  if (input.apply_fails) return "what is committed cannot be applied: the log says why";
  if (waited_ < kPatience) return nullptr;
  return input.needs_snapshot ? "this node is waiting for a snapshot: see its log"
                              : "this node is behind, and has stopped applying entries";
}

}  // namespace coppice::node
