#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "common/base/due_queue.h"
#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/io/fair_order.h"

namespace coppice::proxy {

// WaitingGroups holds the request groups of a proxy loop that are with no backend, by their slots,
// and says which to route now. A group is in at most one of three states:
//
// - Paused: it waits for a fixed time before a retry, or until a backend has a revision.
// - Stranded: no backend is fit for it. It waits for a change among the backends.
// - Held: it is a read for which no backend has capacity. Clients take turns.
//
// The `route` callbacks get a slot that has left the queue, and may put it back.
// Pure. Thread: its loop's.
class WaitingGroups {
 public:
  static constexpr std::size_t kRoutedAtOnceMax = 1000;  // some milliseconds of work
  // While more groups than that are stranded, changes make them retry only so often.
  static constexpr Micros kStrandedRetry = 100 * kMillisecond;

  void Pause(std::uint32_t slot, Time until) { Move(slot, paused_, until); }
  // As Pause, but Reached may end it early. The group must be removed before it is sent.
  void AwaitRevision(std::uint32_t slot, Revision revision, Time until) {
    Pause(slot, until);
    awaiting_.Add(slot, revision);
  }
  void Reached(Revision revision) {
    while (const auto slot = awaiting_.TakeDue(revision)) Pause(*slot, 0);
  }
  // The group is also routed at `give_up_at`, which may be kNever.
  void Strand(std::uint32_t slot, Time give_up_at) { Move(slot, stranded_, give_up_at); }
  // Returns a positive place for the client's next held read, which keeps it until it is sent.
  std::int64_t NewPlace(const io::Origin& client) { return fair_.Place(client, 1); }
  void Hold(std::uint32_t slot, std::int64_t place) { Move(slot, held_, place); }
  void Remove(std::uint32_t slot) {
    paused_.Remove(slot);
    awaiting_.Remove(slot);
    stranded_.Remove(slot);
    held_.Remove(slot);
  }

  // Returns true if stranded groups are to be routed because of it. It ends no pause.
  bool BackendsChanged() {
    if (stranded_.size() == 0) return false;
    changed_ = true;
    return true;
  }

  // Calls `route(slot)` for the paused and stranded groups that are due.
  template <typename Route>
  void RouteDue(Time now, Route route) {
    if (changed_ && (stranded_.size() <= kRoutedAtOnceMax || now >= retry_at_)) {
      changed_ = false;
      retry_at_ = now + kStrandedRetry;
      retrying_ = stranded_.size();
    }
    std::size_t left = kRoutedAtOnceMax;
    for (; left > 0 && paused_.next() <= now; --left) route(*paused_.TakeDue(now));
    for (; left > 0 && retrying_ > 0; --left, --retrying_) {
      if (const auto slot = stranded_.TakeDue(kNever)) route(*slot);
    }
    for (; left > 0 && stranded_.next() <= now; --left) route(*stranded_.TakeDue(now));
  }

  // Calls `route(slot)` for the held groups in order, until it returns false for lack of capacity.
  template <typename Route>
  void RouteHeld(Route route) {
    std::size_t left = kRoutedAtOnceMax;
    bool capacity = true;
    for (; left > 0 && held_.size() > 0 && capacity; --left) {
      fair_.Took(held_.next());
      capacity = route(*held_.TakeDue(kNever));
    }
    more_held_ = left == 0 && capacity;
  }

  bool has_held() const { return held_.size() > 0; }
  // Whether the last calls stopped at kRoutedAtOnceMax, so that the next turn must go on.
  bool has_more() const { return retrying_ > 0 || more_held_; }
  Time NextDeadline(Time now) const {
    const Time due = std::max(std::min(paused_.next(), stranded_.next()), now);
    return changed_ && stranded_.size() > 0 ? std::min(due, retry_at_) : due;
  }

 private:
  void Move(std::uint32_t slot, DueQueue& to, Time due) {
    Remove(slot);
    to.Add(slot, due);
  }

  DueQueue paused_;
  DueQueue awaiting_;  // some of those, by revision
  DueQueue stranded_;  // by when they give up
  DueQueue held_;      // by their places in fair_
  io::FairOrder fair_;
  bool changed_ = false;      // stranded groups may have somewhere to go
  std::size_t retrying_ = 0;  // stranded groups that have not been routed since that change
  Time retry_at_ = 0;
  bool more_held_ = false;
};

}  // namespace coppice::proxy
