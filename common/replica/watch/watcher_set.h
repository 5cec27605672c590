#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "common/mvcc_types/waiting_watchers.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::replica {

// Cursor is a watcher's position in history. A slow watcher is only this: nothing is queued for it.
struct Cursor : mvcc::Watcher {
  enum class State : std::uint8_t {
    kPrepared,  // not open yet; `next` is the start that it asked for, or 0
    kLive,      // has all that its source has; gets nothing below `next`, which is not advanced
    kBehind,    // needs history from `next` on
    kWaiting,   // behind, and its sink is full; nothing visits it until that drains
  };

  Cursor(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) : Watcher(sink), next(spec.start) {
    floor = spec.min_revision;
  }
  // The lowest revision at which it may open. "Now" is not below what its stream has seen.
  Revision MinOpenRevision() const { return std::max(floor, next == 0 ? sink->floor : 0); }
  // Whether it asks for a start that is compacted. Requires that it is not open.
  bool StartsBelow(Revision compact_revision) const {
    return next != 0 && !begun && next < compact_revision;
  }
  // Fixes the start of a prepared watcher that asked for none.
  void StartAfter(Revision at);
  // WatchSource::Complete, for a source that is complete through `revision`.
  Revision Complete(Revision revision) const {
    return state == State::kLive && next - (begun ? 1 : 0) <= revision ? revision : 0;
  }
  // Delivers a past revision. If the sink is full, stops the replay there and returns false.
  bool Replay(const mvcc::EncodedEventsPtr& events);

  Revision next;
  State state = State::kPrepared;
  bool begun = false;      // its start is not in the future, so it is complete through next - 1
  bool replaying = false;  // takes part in the history read that is in flight
};

// Unordered lists in which each watcher stores its index, so that it leaves in O(1). The last one
// takes its place: iterate backwards while removing.
template <auto Index = &Cursor::position, typename W>
void AddToList(std::vector<W*>& list, W& watcher) {
  watcher.*Index = static_cast<std::uint32_t>(list.size());
  list.push_back(&watcher);
}
template <auto Index = &Cursor::position, typename W>
void RemoveFromList(std::vector<W*>& list, const W& watcher) {
  COPPICE_DCHECK(list[watcher.*Index] == &watcher);
  list[watcher.*Index] = list.back();
  list.back()->*Index = watcher.*Index;
  list.pop_back();
}

// Is told what became of each watcher that needed a compacted revision. May be empty.
using OnCompacted = std::function<void(bool resumed)>;

// WatcherSet moves the watchers of a WatchHub or a proxy's WatchMux between their states, delivers
// new revisions to them and cancels them. The source allocates the watchers, indexes them by range,
// and supplies events and history. Pure. Thread: the source's loop.
class WatcherSet {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;
    // The watcher has entered, or is leaving, its `state`. A waiting one must be in no list.
    virtual void Link(Cursor& watcher) = 0;
    virtual void Unlink(Cursor& watcher) = 0;
    virtual void Delete(Cursor& watcher) = 0;
  };

  WatcherSet(Owner& owner, OnCompacted on_compacted)
      : owner_(owner), on_compacted_(std::move(on_compacted)) {}

  // Opens a prepared watcher as of `at`, at a source that is complete through `complete`.
  void Open(Cursor& watcher, Revision at, Revision complete);
  // A watcher has missed nothing through a compaction, and goes on.
  void CountResumed() const;
  void Close(Cursor& watcher);
  void Cancel(Cursor& watcher, Revision compact_revision, std::string_view reason);
  void CancelUndeliverable(Cursor& watcher, Revision last, std::string_view reason);
  void FallBehind(Cursor& watcher, Revision next);
  // A watcher that was behind now has everything through `complete`.
  void GoLive(Cursor& watcher, Revision complete);
  // A watcher that is behind waits until its full sink drains.
  void Park(Cursor& watcher);

  // Delivers a new revision. A watcher whose sink is full falls behind, and delays no other.
  template <typename W>
  void Deliver(const std::vector<W*>& live, const mvcc::EncodedEventsPtr& events) {
    for (std::size_t i = 0; i < live.size();) {
      Cursor& watcher = *live[i];
      if (watcher.next > events->revision) {
        ++i;
      } else if (watcher.sink->writable) {
        watcher.sink->OnEvents(watcher, events);
        ++i;
      } else {
        FallBehind(watcher, events->revision);  // another takes its place in the list
      }
    }
  }
  // The source skipped the revisions [first, last]: the watchers that want one fall behind.
  template <typename W>
  void Skip(const std::vector<W*>& live, Revision first, Revision last) {
    for (std::size_t i = live.size(); i-- > 0;) {
      if (live[i]->next <= last) FallBehind(*live[i], std::max(live[i]->next, first));
    }
  }

  void OnDrained(mvcc::WatchSink& sink) { waiting_.OnDrained(sink); }
  // Up to `max` watchers whose sinks have drained stop waiting.
  void Resume(std::size_t max);
  bool can_resume() const { return waiting_.ready(); }
  std::size_t waiting() const { return waiting_.size(); }

 private:
  void Enter(Cursor& watcher, Cursor::State state);
  void Leave(Cursor& watcher);

  Owner& owner_;
  const OnCompacted on_compacted_;
  mvcc::WaitingWatchers waiting_;
};

}  // namespace coppice::replica
