#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "voter/attach/fence.h"

namespace coppice::attach {

// Rounds holds each ReadIndex round until Raft has confirmed it, and the store has what a barrier
// found in etcd after the round arrived. Without Raft's confirmation, a deposed leader would trust
// an etcd that its successor has fenced. Pure.
class Rounds {
 public:
  explicit Rounds(Context& context) : context_(context) {}

  void Take(const Input& input);
  // These ask for the barriers and fence checks that are missing.
  void AskBarrier(Barrier& barrier);
  void AskFence(Fence& fence) const;
  // Unless the session's member was `verified`, the marks that it gave are dropped.
  void ConnectionEnded(bool verified);
  // `serving`: the session's member has passed its check, so its marks count, and the store and its
  // rules may be read as etcd's.
  void Release(Fence* fence, bool serving);

 private:
  struct Held {
    std::uint64_t id = 0;
    Time arrived = 0;
    std::uint64_t barrier = 0;  // the number of the one that it waits for; 0: none is asked for
    std::optional<Mark> mark{};
    std::optional<Index> confirmed{};
  };

  Context& context_;
  std::deque<Held> held_;
  std::uint64_t barriers_ = 0;
};

}  // namespace coppice::attach
