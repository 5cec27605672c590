#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "common/mvcc/types/watch_source.h"
#include "common/replica/watch/range_index.h"
#include "proxy/watch/sink_marks.h"

namespace coppice::proxy {

class Subscription;

// InnerRanges hands the events of one subscription, the wider one, to subscriptions whose ranges
// lie inside its own. It cuts each revision by key, once for each inner range that has a key in it.
//
// A revision may have 100,000 events, and 100,000 inner ranges may want one: it is matched and
// handed on some at a time. mark() stands below a revision until every inner range has it.
//
// Pure. Thread: the mux's loop.
class InnerRanges {
 public:
  explicit InnerRanges(Subscription& wider);  // which outlives it, or calls End
  InnerRanges(const InnerRanges&) = delete;
  InnerRanges& operator=(const InnerRanges&) = delete;

  // `inner` is complete at least through the wider one's complete().
  void Add(Subscription& inner);
  void Remove(Subscription& inner);

  // Before the wider one takes these events itself: keeps them for HandOn.
  void OnEvents(const mvcc::EncodedEventsPtr& events);
  // Hands on what OnEvents was given, for as much `work` as there is, and takes that from it; in
  // bytes copied, or as much effort. False: there is more.
  bool HandOn(std::size_t& work);
  // The wider one ends, or has lost its place in history: the inner ones get nothing more.
  void End();

  // How far every inner subscription has been given everything.
  const Mark& mark() const { return mark_; }
  Subscription* wider() const { return wider_; }  // null after End
  bool waits() const { return !waiting_.empty(); }
  bool empty() const { return ranges_.size() == 0; }
  Subscription* Outermost() const;  // whose range lies in no other one's; null if empty

 private:
  // What an inner subscription gets of the revision in hand.
  struct Cut {
    Subscription* inner = nullptr;                                       // null: it has left
    absl::InlinedVector<std::pair<std::size_t, std::size_t>, 1> runs{};  // events [first, second)
  };
  std::size_t Match(const mvcc::EncodedEvents& events, std::size_t i);
  static std::size_t Give(const Cut& cut, const mvcc::EncodedEventsPtr& events);

  Subscription* wider_;
  Mark mark_;
  replica::RangeIndex ranges_;
  std::deque<mvcc::EncodedEventsPtr> waiting_;
  // Of the first of those: the next event to be matched, and the next of the cuts to be given.
  std::size_t event_ = 0;
  std::size_t given_ = 0;
  std::vector<Cut> cuts_;
};

}  // namespace coppice::proxy
