#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/replica/watch/range_index.h"
#include "common/replica/watch/watcher_set.h"
#include "proxy/watch/cancellations.h"
#include "proxy/watch/live_watchers.h"
#include "proxy/watch/mux_options.h"
#include "proxy/watch/sink_marks.h"

namespace coppice::proxy {

class CatchUp;
class Feed;

inline Subscription& SubscriptionOf(const mvcc::Watcher& watcher) {
  return *static_cast<const MuxWatcher&>(watcher).subscription;
}

// MuxShared holds what all parts of a WatchMux use, and outlives them.
struct MuxShared final : private replica::WatcherSet::Owner {
  using Timers = std::multimap<Time, Subscription*>;

  explicit MuxShared(WatchMuxOptions the_options) : options(std::move(the_options)) {}
  void Learn(Revision committed, Revision compacted) {
    revision = std::max(revision, committed);
    compact_revision = std::max(compact_revision, compacted);
  }
  void Cancel(replica::Cursor& watcher, const Gap& gap);
  Time next_timer() const { return timers.empty() ? kNever : timers.begin()->first; }

  WatchMuxOptions options;
  Time now = 0;
  Revision revision = 0;          // the highest that a backend has reported
  Revision compact_revision = 0;  // likewise
  bool more_follows = false;      // WatchSource::MoreFollows
  std::size_t ring_bytes = 0;     // of all subscriptions
  replica::WatcherSet watchers{*this, options.on_compacted};
  mvcc::WatchMemory::Charge charge{options.watch_memory};  // of subscriptions and watchers
  SinkMarks marks;
  std::deque<Subscription*> touched;  // see Subscription::Touch
  Timers timers;

 private:
  void Link(replica::Cursor& cursor) override;
  void Unlink(replica::Cursor& cursor) override;
  void Delete(replica::Cursor& cursor) override;
};

// Subscription owns a proxy's watchers of one range, with or without prev_kv, and a ring of the
// range's recent events. A watcher gets (its start, join] from the ring or a catch-up, and then the
// feed's events from join + 1 on. Pure; talks to no backend. Thread: the mux's loop.
//
// Invariants: the ring holds every event of [ring_first(), complete()]; a live watcher has been
// given all of [its start, complete()], and one that is behind all of [its start, next).
class Subscription final : public replica::RangeEntry {
 public:
  Subscription(mvcc::KeyRange the_range, bool prev_kv, MuxShared& shared);
  ~Subscription();
  Subscription(const Subscription&) = delete;
  Subscription& operator=(const Subscription&) = delete;

  // Has WatchMux::Poll maintain it: soon, or by `at` at the latest.
  void Touch() {
    if (!std::exchange(touched, true)) shared_.touched.push_back(this);
  }
  void TouchAt(Time at);
  void OnTimer();

  // --- Inputs from its feed.
  // The feed delivers what follows `at`. Ignored if created(): a feed that resumes skips nothing.
  void OnCreated(Revision at);
  void OnEvents(mvcc::EncodedEventsPtr received);
  // From now on complete() follows `mark`, a connection's or a feed's; null: it stands still.
  void Follow(const Mark* mark);
  // Takes the events that it lacks from the ring of `wider`, so that it can join that one's feed.
  // Returns false if they are more than a few, or no longer there.
  bool AdvanceTo(const Subscription& wider);
  // The feed cannot resume. Cancels the open watchers that start before the gap's end; those that
  // wait for their sinks meet the gap when they go on. If the feed could not even be created, all
  // watchers are canceled, the prepared ones when they open.
  void Reset(Gap gap);

  // The range has changed at `revision`. Cancels the watchers that must not skip that.
  void CancelUnlessQuiet(Revision revision);

  bool prev_kv() const { return prev_kv_; }
  bool created() const { return mark_.complete != 0; }
  Revision complete() const { return mark_.revision(); }
  const Mark& mark() const { return mark_; }

  // --- Watchers.
  MuxWatcher* Add(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink);
  // Fails only before can_open(). The feed may be far behind what the watcher's stream has seen,
  // but it brings all that follows.
  bool TryOpen(MuxWatcher& watcher);
  bool can_open() const { return created() || refusal_.has_value(); }
  // The start of a watcher that waits to open; 0 if it has none, or if none waits.
  Revision FirstStart() const { return prepared_.empty() ? 0 : prepared_.front()->next; }
  // Returns what a watcher with `filters` gets of `events`, or null.
  mvcc::EncodedEventsPtr Visible(const mvcc::EncodedEventsPtr& events,
                                 mvcc::WatchFilters filters) const;
  std::size_t watchers() const { return watchers_; }
  const std::vector<MuxWatcher*>& behind() const { return behind_; }  // and not waiting
  bool has_laggards() const { return !behind_.empty() || waiting_ != 0; }

  // --- The ring.
  // Delivers it to the watchers that are behind and need nothing older.
  void ReplayRing();
  // A catch-up has found no event in [first, end). If that reaches the ring, later watchers from
  // there need no catch-up.
  void ExtendRing(Revision first, Revision end);
  void TrimRing(std::size_t bytes_max);  // drops the oldest events
  Revision ring_first() const { return ring_first_; }
  std::size_t ring_bytes() const { return ring_bytes_; }

  std::shared_ptr<Feed> feed;         // set by Feeds; never null in a mux
  std::shared_ptr<CatchUp> catch_up;  // set by CatchUps; usually null
  std::uint32_t slice = 0;            // its place in Feed::slices_, from 1 on
  bool touched = false;               // it is in MuxShared::touched

 private:
  friend MuxShared;  // keeps the lists
  // Not a deque, which would take 600 bytes for each of many ranges with few events.
  using Ring = std::vector<mvcc::EncodedEventsPtr>;

  Ring::const_iterator FindInRing(Revision next) const;
  bool MissesChange(const MuxWatcher& watcher) const;
  bool ReplayRingTo(MuxWatcher& watcher);
  void NotifyPrepared();

  const bool prev_kv_;
  MuxShared& shared_;
  std::optional<MuxShared::Timers::iterator> timer_;
  Mark mark_;
  std::optional<std::string> refusal_;  // why no backend creates its feed
  Ring ring_;
  std::size_t ring_head_ = 0;  // the events before it were dropped
  Revision ring_first_ = 0;
  std::size_t ring_bytes_ = 0;
  std::vector<MuxWatcher*> prepared_;
  LiveWatchers live_;
  std::vector<MuxWatcher*> behind_;
  std::size_t waiting_ = 0;
  std::size_t watchers_ = 0;  // in any state
};

// By range and prev_kv.
using SubscriptionMap = std::map<std::pair<mvcc::KeyRange, bool>, Subscription>;

}  // namespace coppice::proxy
