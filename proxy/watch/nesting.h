#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>

#include "common/mvcc/types/watch_source.h"
#include "common/replica/watch/range_index.h"
#include "proxy/watch/inner_ranges.h"
#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {

// Nesting knows which subscriptions of a mux lie in a wider one and are fed by it, so that one
// stream of events serves them all. Who feeds others has a stream of its own: chains are one long.
//
// Pure; opens and closes no streams itself (watch_mux.h does). Thread: the mux's loop.
class Nesting {
 public:
  // So many may feed others: progress of a client's stream looks at each that feeds one of its
  // watches.
  explicit Nesting(std::size_t feeding_max) : feeding_max_(feeding_max) {}

  // `s` opens a stream of its own: from now on it may feed others.
  void OnStream(Subscription& s);
  // A subscription with a stream of its own that could feed `s`, and does not yet; null: none.
  Subscription* FindWider(const Subscription& s) const;
  // `wider` feeds `s` from now on. It has brought `s` up (Subscription::BringUp), whose own stream
  // is over.
  void Join(Subscription& s, Subscription& wider);
  // `s` ends.
  void Remove(Subscription& s);
  // `s` ends, or has lost its place in history: whom it feeds goes on without it, see TakeLeft.
  void Leave(Subscription& s);
  // One that somebody fed who has left; null: there is none. It stands still where it is.
  Subscription* TakeLeft();

  // Before `s` takes these events from its own stream.
  void OnEvents(Subscription& s, const mvcc::EncodedEventsPtr& events);
  // Hands events on, as InnerRanges::HandOn does. One whose inner ranges have all that it has had,
  // or null: no work or nothing to do is left.
  Subscription* HandOn(std::size_t& work);
  // There is no memory for copies: the inner ranges that wait for events go on by themselves.
  void StopHandingOn() {
    while (!handing_on_.empty()) Leave(*handing_on_.front());
  }

  bool busy() const { return !handing_on_.empty() || !left_.empty(); }
  std::size_t feeding() const { return feeding_; }  // subscriptions that feed others
  std::size_t fed() const { return fed_; }          // subscriptions that others feed
  std::uint64_t joined() const { return joined_; }  // how often one began to be

 private:
  void Detach(Subscription& s);
  void EndFeeding(Subscription& s);

  const std::size_t feeding_max_;
  std::size_t feeding_ = 0;  // InnerRanges that exist
  std::size_t fed_ = 0;
  std::uint64_t joined_ = 0;
  std::array<replica::RangeIndex, 2> streams_;  // who has one; without and with prev_kv
  std::deque<Subscription*> handing_on_;
  std::deque<std::unique_ptr<InnerRanges>> left_;  // by those who fed them
};

}  // namespace coppice::proxy
