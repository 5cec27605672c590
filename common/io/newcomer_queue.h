#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>

#include "common/base/time.h"
#include "common/io/fair_queue.h"

namespace coppice::io {

// NewcomerQueue orders costly work whose clients give up after an unknown time (ADR 0061).
//
// Flows take turns, each in its order of arrival, until a client is found to have given up. The
// queue is then longer than its clients' patience, and its head is the worst item to serve: that
// client is about to leave too. So items that have waited half as long become late. Late items are
// served newest first, and only when no other waits. An empty queue forgets this. Pure.
template <typename Item>
class NewcomerQueue {
 public:
  // A client that leaves sooner says nothing about the queue.
  static constexpr Micros kPatienceMin = kSecond;

  struct Next {
    Item item;
    bool awaited;  // otherwise the item is to be dropped
  };

  void Push(Time now, const Flow& flow, Item item) {
    if (size() == 0) late_after_ = kNever;
    fresh_.Push(++last_id_, {{std::move(item), now}, flow, /*weight=*/1}, /*cost=*/1);
  }

  // Removes an item if there are more than `capacity`: a late one, or one of the largest flow.
  std::optional<Item> Evict(std::size_t capacity) {
    if (size() <= capacity) return std::nullopt;
    return late_.empty() ? std::move(fresh_.Evict(capacity)->item) : TakeOldestLate();
  }

  // Requires an item. `is_awaited(item)` says whether its client is still there.
  template <typename IsAwaited>
  Next Pop(Time now, IsAwaited is_awaited) {
    MoveLate(now);
    if (!late_.empty() && !is_awaited(late_.front())) return {TakeOldestLate(), false};
    if (fresh_.empty()) {
      const bool awaited = is_awaited(late_.back());
      Next next{std::move(late_.back()), awaited};
      late_.pop_back();
      return next;
    }
    Waiting first = fresh_.Pop();
    const bool awaited = is_awaited(first.item);
    const Micros waited = now - first.since;
    if (!awaited && waited >= kPatienceMin) late_after_ = waited / 2;
    return {std::move(first.item), awaited};
  }

  std::size_t size() const { return fresh_.size() + late_.size(); }

 private:
  struct Waiting {
    Item item;
    Time since;
  };

  void MoveLate(Time now) {
    while (!fresh_.empty()) {
      const auto& [id, oldest] = *fresh_.entries().begin();
      if (now - oldest.item.since < late_after_) return;
      late_.push_back(fresh_.Take(id).item);
    }
  }
  Item TakeOldestLate() {
    Item item = std::move(late_.front());
    late_.pop_front();
    return item;
  }

  FairQueue<Waiting> fresh_;
  std::deque<Item> late_;  // oldest first
  Micros late_after_ = kNever;
  std::uint64_t last_id_ = 0;
};

}  // namespace coppice::io
