#include "voter/attach/rounds.h"

#include <algorithm>

#include "common/base/mutant.h"

namespace coppice::attach {

void Rounds::Take(const Input& input) {
  constexpr std::size_t kHeldMax = 64;  // the read gate has repeated older ones under new IDs
  for (const std::uint64_t id : input.rounds) {
    if (held_.size() == kHeldMax) held_.pop_front();
    held_.push_back({.id = id, .arrived = context_.now});
    if (COPPICE_MUTANT(kNoBarrier)) held_.back().mark.emplace();
    if (COPPICE_MUTANT(kNoRaftConfirmation)) held_.back().confirmed.emplace();
  }
  for (const Round& round : input.confirmed) {
    for (Held& held : held_) {
      if (held.id == round.id) held.confirmed = round.index;
    }
  }
}

void Rounds::AskBarrier(Barrier& barrier) {
  bool any = false;
  for (Held& held : held_) {
    if (held.barrier != 0 || held.mark) continue;
    held.barrier = barriers_ + 1;
    any = true;
  }
  if (!any) return;
  barrier.Ask([this, number = ++barriers_](const Mark& mark) {
    for (Held& held : held_) {
      if (held.barrier == number) held.mark = mark;
    }
  });
}

// A check that covers the newest round covers all.
void Rounds::AskFence(Fence& fence) const {
  if (!held_.empty()) fence.ClearAt(held_.back().arrived);
}

void Rounds::ConnectionEnded(bool verified) {
  for (Held& held : held_) {
    if (!verified && held.barrier != 0) held.mark.reset();
    held.barrier = 0;
  }
}

// After the cutover the log has everything. In a diverged cluster the reads are refused.
void Rounds::Release(Fence* fence, bool serving) {
  const Replica& replica = context_.replica;
  const bool detached = replica.mode() >= mvcc::AttachMode::kOwn;
  for (auto held = held_.begin(); held != held_.end();) {
    const bool covered = detached || (serving && fence->ClearAt(held->arrived) && held->mark &&
                                      held->mark->ReachedBy(replica));
    if (!covered || !held->confirmed) {
      ++held;
      continue;
    }
    context_.out.rounds.push_back({held->id, std::max(*held->confirmed, replica.applied)});
    held = held_.erase(held);
  }
}

}  // namespace coppice::attach
