#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/receive_window.h"
#include "common/base/time.h"
#include "common/io/transport/frame.h"
#include "common/mvcc/types/key_range.h"
#include "common/mvcc/types/waiting_watchers.h"
#include "common/mvcc/types/watch_source.h"
#include "common/replica/watch/range_index.h"
#include "proxy/watch/cancellations.h"
#include "proxy/watch/sink_marks.h"

namespace coppice::proxy {

class InnerRanges;
class Subscription;

// Names a connection to a backend: never reused, so that what comes late from a lost one is known.
using ConnectionId = std::uint64_t;
constexpr ConnectionId kNoConnection = 0;

// One watcher of a proxy: 56 bytes, and 8 in its subscription's list.
class MuxWatcher final : public mvcc::Watcher {
 public:
  enum class State : std::uint8_t { kPrepared, kLive, kBehind, kWaiting };
  MuxWatcher(mvcc::WatchSink& the_sink, Subscription& the_subscription)
      : Watcher(the_sink), subscription(&the_subscription) {}

  State state = State::kPrepared;
  mvcc::WatchFilters filters;
  bool catching_up = false;  // gets the events of the catch-up that is open
  bool begun = false;        // it has been given all that it wants below `next`
  Subscription* const subscription;
  Revision next = 0;  // as in HubWatcher
};

// A stream of events from a backend.
struct Upstream {
  struct Queued {
    mvcc::EncodedEventsPtr events;
    std::size_t wire_bytes = 0;  // that are credited once the events are delivered
  };
  // A kWatchCreate that was sent.
  struct Request {
    ConnectionId connection = kNoConnection;
    io::StreamId stream{};
    Revision start = 0;
    Time sent_at = 0;
  };
  enum class State : std::uint8_t { kIdle, kOpening, kOpen };
  State state = State::kIdle;
  bool lagging = false;  // the connection's watermark does not speak for it yet
  io::StreamId stream;
  ConnectionId connection = kNoConnection;
  ConnectionId avoid = kNoConnection;            // it just refused
  std::shared_ptr<mvcc::EncodedEvents> partial;  // a revision of which parts are missing
  std::size_t partial_bytes = 0;                 // of its frames
  ReceiveWindow window;
  Revision start = 0;  // that was asked for
  Time opened_at = 0;
  std::list<Queued> queued;     // of a catch-up whose watchers' sinks are all full...
  Time pause_until = kNever;    // ...and how long it waits for them
  std::uint64_t lagged_at = 0;  // the last watermark that named it
  bool leaving = false;         // its backend is not fresh any more
  bool paused = false;          // it was closed because memory is short
  int failures = 0;
  Time retry_at = 0;
  Request successor;      // replaces this stream once its backend accepts it; has the same slot
  Revision stuck_at = 0;  // its next revision when its backend was last reported stale...
  Time stuck_since = 0;   // ...and since when
};

// What the subscriptions of a mux share.
struct MuxShared {
  const std::size_t ring_bytes_max;  // of each ring
  std::size_t ring_bytes = 0;        // used by all together
  mvcc::WaitingWatchers waiting{};
  SinkMarks marks{};
  bool more_follows = false;      // WatchSource::MoreFollows
  Revision compact_revision = 0;  // the highest that a backend has reported
  mvcc::EventMemory memory{};
};

// Everything that a proxy's watchers of one range (with or without prev_kv) share: the events of
// one main upstream, the recent ones of them in a ring, and a catch-up for those that need older
// ones. What it gives each watcher: (its start, join] from ring or catch-up, then join + 1 on.
//
// Its events come by a stream of its own, or from a subscription whose range is wider: then
// inner_ranges.h calls OnEvents, and the main upstream stays idle.
//
// Pure; talks to no backend itself (watch_mux.h does). Thread: its loop.
//
// A watcher that is behind waits while its sink is full, and nothing looks at it meanwhile.
//
// Invariants: the ring holds every event of [ring_first, complete()]; a live watcher has been given
// all of [its start, complete()], one behind all of [its start, next); next <= complete() + 1.
class Subscription final : public replica::RangeEntry {
 public:
  // `shared` outlives it.
  Subscription(mvcc::KeyRange range, bool prev_kv, MuxShared& shared);
  ~Subscription();
  Subscription(const Subscription&) = delete;
  Subscription& operator=(const Subscription&) = delete;

  bool prev_kv() const { return prev_kv_; }

  // --- The main upstream.
  Upstream main;
  bool created() const { return mark_.complete != 0; }
  // It is open for the first time (or after Reset) and gives what follows `at`.
  void OnCreated(Revision at);
  void OnEvents(const mvcc::EncodedEventsPtr& received);
  // From now on complete() follows `mark`, its connection's or a wider subscription's; null: it
  // stands still.
  void Follow(const Mark* mark);
  Revision complete() const { return mark_.revision(); }
  const Mark& mark() const { return mark_; }
  // Gives `inner`, whose range lies in this one, what it lacks of what this one has had, so that it
  // can go on with what this one gets. False: that is more than a few events, or no longer here.
  bool BringUp(Subscription& inner) const;
  // The main upstream cannot resume. Cancels the open watchers that start before the gap's end;
  // those that wait for their sinks meet the gap when they go on. If the upstream could not even be
  // created, all watchers are canceled, the prepared ones when they open.
  void Reset(Gap gap);
  Cancellations main_cancellations;

  // --- The catch-up upstream, at most one.
  std::unique_ptr<Upstream> catch_up;
  Time catch_up_retry_at = 0;
  bool catch_up_paused = false;
  ConnectionId catch_up_avoid = kNoConnection;  // it canceled the last one
  Cancellations catch_up_cancellations;
  // The revision from which one is needed, if so; marks the watchers that will share it.
  std::optional<Revision> BeginCatchUp(Revision cohort);
  bool NeedsCatchUp() const;
  // A watcher needs a catch-up and has no part in the open one.
  bool AwaitsNextCatchUp() const;
  // The catch-up has more for its watchers, and all their sinks are full.
  bool CatchUpBlocked() const;
  void OnCatchUpEvents(const mvcc::EncodedEventsPtr& events);
  void OnCatchUpComplete(Revision revision);
  Revision catch_up_next() const { return catch_up_next_; }
  // It has reached the ring, or nobody takes its events any more.
  bool CatchUpDone() const;
  void EndCatchUp();
  // Cancels its watchers that need a part of the gap.
  void FailCatchUp(const Gap& gap);

  // --- Watchers.
  MuxWatcher* Add(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink);
  // False only before the main upstream is created: that one may be far behind what the watcher's
  // stream has seen, but it brings all that follows.
  bool TryOpen(MuxWatcher& watcher, Revision compact_revision);
  bool can_open() const { return created() || refusal_.has_value(); }
  void Remove(MuxWatcher& watcher);
  Revision Complete(const MuxWatcher& watcher) const;
  // Gives those behind what the ring has.
  void Pump();
  // It waited, and its sink has room again.
  void Resume(MuxWatcher& watcher);
  // It waits for too long already: ends it if it needs more than the ring has.
  void CancelStalled(MuxWatcher& watcher, Revision compact_revision);
  void NotifyPrepared();
  // The start of a watcher that waits to open; 0 if it has none, or if none waits.
  Revision FirstStart() const { return prepared_.empty() ? 0 : prepared_.front()->next; }
  std::size_t watchers() const { return watchers_; }
  std::size_t behind() const { return behind_.size(); }  // whose sinks take events
  std::size_t ring_bytes() const { return ring_bytes_; }
  // Forgets the oldest of its ring: who needs that is caught up.
  void TrimRing(std::size_t bytes_max);

  // Where it is in the mux's lists.
  bool touched = false;
  std::pair<Time, std::uint64_t> retry{kNever, 0};
  std::uint64_t catch_up_turn = 0;  // 0: it waits for none

  // Where it is in Nesting.
  bool has_stream = false;             // of its own, or is about to open one
  InnerRanges* fed_by = nullptr;       // gives it its events; null: its own stream does
  std::unique_ptr<InnerRanges> inner;  // whom it feeds; null: nobody
  std::uint32_t cut = 0;               // its place in InnerRanges::cuts_, from 1 on

 private:
  static constexpr std::size_t kVariants = 4;
  static std::size_t Variant(mvcc::WatchFilters filters) {
    return (filters.no_put ? 1U : 0U) | (filters.no_delete ? 2U : 0U);
  }
  std::vector<MuxWatcher*>& ListOf(const MuxWatcher& watcher);
  void List(MuxWatcher& watcher, MuxWatcher::State state);
  void ListBehind(MuxWatcher& watcher);
  bool Needs(const MuxWatcher& watcher) const;  // older events than the ring has
  void Unlist(MuxWatcher& watcher);
  void Cancel(MuxWatcher& watcher, Revision compact_revision, std::string_view reason);
  void CancelInGap(const Gap& gap, std::vector<MuxWatcher*>& list);
  void DeliverLive(std::vector<MuxWatcher*>& list, const mvcc::EncodedEventsPtr& events);
  mvcc::EncodedEventsPtr Visible(const mvcc::EncodedEventsPtr& events,
                                 mvcc::WatchFilters filters) const;
  bool PumpOne(MuxWatcher& watcher);
  std::deque<mvcc::EncodedEventsPtr>::const_iterator FindInRing(Revision next) const;
  bool Takes(const MuxWatcher& watcher) const;

  const bool prev_kv_;
  MuxShared& shared_;
  Mark mark_;                           // complete is 0: not created
  std::optional<std::string> refusal_;  // why no backend creates the main upstream
  Revision ring_first_ = 0;
  std::size_t ring_bytes_ = 0;
  std::deque<mvcc::EncodedEventsPtr> ring_;
  Revision catch_up_next_ = 0;    // its watchers have been given everything below
  bool catch_up_joined_ = false;  // which was where the ring began when it got there
  std::array<std::vector<MuxWatcher*>, kVariants> live_;
  std::vector<MuxWatcher*> behind_;
  std::vector<MuxWatcher*> prepared_;
  std::size_t watchers_ = 0;  // in all
  std::size_t waiting_ = 0;   // for their sinks
};

}  // namespace coppice::proxy
