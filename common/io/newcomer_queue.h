#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "common/base/mutant.h"
#include "common/io/fair_queue.h"

namespace coppice::io {

// NewcomerQueue orders costly work whose clients give up after an unknown time (ADR 0061).
//
// Flows take turns, each in its order of arrival, so every client that keeps waiting is served.
// While clients give up, though, the head of the queue is about to leave too, and its work would be
// wasted. So after a dropped item, a few of the newest go first. By then the head has either left,
// at no cost, or shown that it can wait. Pure.
template <typename Item>
class NewcomerQueue {
 public:
  static constexpr int kNewestPerHead = 3;

  struct Next {
    Item item;
    bool awaited;  // otherwise the item is to be dropped
  };

  void Push(const Flow& flow, Item item) {
    queue_.Push(++last_id_, {std::move(item), flow, /*weight=*/1}, /*cost=*/1);
  }

  // Removes an item of the largest flow if there are more than `capacity`.
  std::optional<Item> Evict(std::size_t capacity) { return queue_.Evict(capacity); }

  // Requires an item. `is_awaited(item)` says whether its client is still there.
  template <typename IsAwaited>
  Next Pop(IsAwaited is_awaited) {
    if (head_dropped_ && is_awaited(queue_.Front())) newest_left_ = kNewestPerHead;
    const bool newest = newest_left_ > 0 || COPPICE_MUTANT(kNewestLoginFirst);
    Item item = newest ? queue_.Take(queue_.entries().rbegin()->first) : queue_.Pop();
    const bool awaited = is_awaited(item);
    if (newest) newest_left_ = awaited && size() > 0 ? newest_left_ - 1 : 0;
    head_dropped_ = !newest && !awaited;
    return {std::move(item), awaited};
  }

  std::size_t size() const { return queue_.size(); }

 private:
  FairQueue<Item> queue_;
  std::uint64_t last_id_ = 0;
  bool head_dropped_ = false;  // by the last Pop
  int newest_left_ = 0;        // that go before the next head
};

}  // namespace coppice::io
