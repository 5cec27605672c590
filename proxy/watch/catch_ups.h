#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <vector>

#include "proxy/watch/upstreams.h"

namespace coppice::proxy {

class CatchUps;

// CatchUp fetches the events that are older than a subscription's ring, for one cohort of its
// watchers at a time: those with `replaying` set. The cohort ends when it reaches the ring. Should
// the ring drop those events before the watchers take them, they form another cohort.
class CatchUp final : public Upstream {
 public:
  CatchUp(CatchUps& all, Subscription& s);

 private:
  friend CatchUps;
  struct Queued {
    mvcc::EncodedEventsPtr events;
    std::size_t wire_bytes = 0;  // that are credited once the events are delivered
  };

  Revision next() const override { return next_; }
  void OnEvents(mvcc::EncodedEventsPtr events, std::size_t wire_bytes) override;
  void OnClosed() override;
  void OnGap(const Gap& gap) override;

  void Enlist(Revision last);
  void Drain();
  bool Pauses();
  void Deliver(const mvcc::EncodedEventsPtr& events);
  void Advance(Revision next);
  bool HasCohort() const;

  CatchUps& all_;
  mvcc::WatchMemory::Charge charge_;
  Revision next_ = 0;          // the cohort has been given everything below
  Revision quiet_from_ = 0;    // its stream has brought no event from here on
  std::list<Queued> queue_;    // while all of the cohort's sinks are full...
  Time pause_until_ = kNever;  // ...and for how long it waits for them
  bool running_ = false;       // it is in CatchUps::running_
  std::uint64_t turn_ = 0;     // its key in CatchUps::turns_; 0: none
};

// CatchUps starts and ends the catch-ups of a mux. At most `catch_ups_max` run at once, and the
// others follow in the order in which they came. Pure. Thread: the mux's loop.
class CatchUps {
 public:
  CatchUps(MuxShared& shared, Upstreams& upstreams) : shared_(shared), upstreams_(upstreams) {}

  // Ends the cohort of `s` if it is done, and enlists the watchers that need older events.
  void Maintain(Subscription& s);
  void Remove(Subscription& s);
  void OnWatermark(ConnectionId connection);
  // A sink has drained, for which a catch-up may have paused.
  void OnDrained() { drained_ = drained_ || queued_bytes_ > 0; }
  void Poll();

  bool busy() const { return drained_ || (!turns_.empty() && !full()); }
  std::size_t queued_bytes() const { return queued_bytes_; }

 private:
  friend CatchUp;
  bool full() const { return running_.size() >= shared_.options.catch_ups_max; }
  void Start(CatchUp& c, Revision from);
  void Stop(CatchUp& c);

  MuxShared& shared_;
  Upstreams& upstreams_;
  std::vector<CatchUp*> running_;
  std::map<std::uint64_t, CatchUp*> turns_;  // those that wait to run
  std::uint64_t last_turn_ = 0;
  std::size_t queued_bytes_ = 0;
  bool drained_ = false;
};

}  // namespace coppice::proxy
