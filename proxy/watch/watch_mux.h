#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/io/transport/frame.h"
#include "common/mvcc/types/watch_source.h"
#include "common/replica/watch/watch_wire.h"
#include "proxy/watch/nesting.h"
#include "proxy/watch/sink_marks.h"
#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {

// Why a connection is chosen for a subscription.
enum class Opening : std::uint8_t {
  kFirst,    // it is new: it may wait a moment for the connection on which it is to stay
  kResumed,  // its watchers had events already: it goes on at once, wherever it can
  kMoved,    // it is open, and moves only to where it is to stay
};

// The mux's way to the backends: the router chooses, the transport sends.
class WatchBackends {
 public:
  virtual ~WatchBackends() = default;
  // The connection on which to open a subscription of `range`: a learner, or
  // a voter if no learner is fresh; kNoConnection if nobody serves, or if it is better asked again
  // soon. Another one than `except`, unless that is the only one.
  virtual ConnectionId Choose(const mvcc::KeyRange& range, ConnectionId except,
                              Opening opening) = 0;
  // For a subscription whose connection's backend is not fresh any more: one to a backend that is
  // fresher, kNoConnection if there is none.
  virtual ConnectionId ChooseFresher(const mvcc::KeyRange& range, ConnectionId than) = 0;
  // Queues one frame; `frame.payload` is copied.
  virtual void Send(ConnectionId connection, const io::Frame& frame) = 0;
};

struct WatchMuxOptions {
  std::size_t ring_bytes = 16U << 20;    // of recent events, per subscription
  std::size_t rings_bytes = 256U << 20;  // of all subscriptions together
  std::uint32_t credit = 256U << 10;     // per upstream, until its window grows
  Revision cohort_revisions = 10'000;    // watchers this close together share a catch-up
  // A new subscription begins at its first watcher's start if that is at most so far back, which
  // saves a catch-up. Further back, the history would delay the watchers that join it.
  Revision near_revisions = 256;
  Micros stall_max = 60 * kSecond;  // blocked for so long and off the ring: canceled
  // A subscription that no fresher backend accepts stays at its stale one until it has made no
  // progress for so long.
  Micros stale_wait_max = 5 * kSecond;
  Micros retry_min = 10 * kMillisecond;
  Micros retry_max = kSecond;
  std::size_t catch_ups_max = 256;      // at once
  std::size_t resumed_max = 1000;       // watchers whose sinks were full, in one Poll
  std::size_t subscriptions_max = 500;  // that one Poll looks after; the others are next
  // After a backend became eligible, until subscriptions move to where new ones would go; after a
  // wider subscription came, until those inside it join it. One that comes and goes moves nobody.
  Micros rebalance_after = 3 * kSecond;
  std::size_t feeding_max = 1000;           // subscriptions that feed others
  std::size_t inner_work_max = 512U << 10;  // Nesting::HandOn, in one Poll
  Micros pause_min = 0;  // that a catch-up waits for full sinks, which may be on other loops
  mvcc::EventMemory memory{};
};

// A proxy's watches: many watchers, one upstream per canonical range (two with prev_kv), whose
// events it encodes no second time. Upstreams come and go beneath without a watcher noticing: a
// lost one resumes elsewhere at its complete() + 1. An open one moves only once the other backend
// has accepted that start, which it may have compacted.
//
// A range that lies inside another watched one needs no upstream: the wider subscription feeds it
// (nesting.h). When that one ends, it goes on by itself at its complete() + 1.
//
// There may be 100,000 ranges: whatever changes for many of them at once is done some at a time,
// over several turns, and nothing walks over all of them for a frame, a watermark or a client.
//
// Pure: frames of backends, lost connections and `now` in; frames out by WatchBackends, events out
// by sinks. Thread: its loop.
//
// Streams that it opens have bit 31 of the slot set, which requests on the same connection leave
// clear.
class WatchMux final : public mvcc::WatchSource {
 public:
  static constexpr std::uint32_t kSlotBit = 1U << 31;

  WatchMux(const WatchMuxOptions& options, WatchBackends& backends);
  ~WatchMux() override;

  // --- Inputs.
  // A kWatch... or kWatermark frame. False: malformed, close the connection (and tell OnLost).
  // Frames of streams that are over are ignored.
  bool OnFrame(Time now, ConnectionId connection, const io::Frame& frame);
  // The connection is gone; its subscriptions resume elsewhere.
  void OnLost(Time now, ConnectionId connection);
  // Its backend is no longer fresh, or is draining: subscriptions move to a fresher one, or stay if
  // there is none. Said again now and then while it is so.
  void OnStale(Time now, ConnectionId connection);
  // A backend became eligible, or Choose chooses others than before: subscriptions move there a
  // little later.
  void OnBackendUp(Time now);
  // A revision and a compaction that are committed. Watchers that open from now on know of them.
  void Learn(Revision revision, Revision compact_revision);
  // A client waits for progress: asks the backends to send their watermarks without delay.
  void HastenWatermarks();
  // At the end of each turn with any input, sessions' calls included, and at NextDeadline.
  void Poll(Time now);
  Time NextDeadline() const;

  // --- WatchSource
  mvcc::Watcher* Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) override;
  bool TryOpen(mvcc::Watcher& watcher) override;
  void Close(mvcc::Watcher& watcher) override;
  void Drained(mvcc::WatchSink& sink) override;
  const mvcc::KeyRange& RangeOf(const mvcc::Watcher& watcher) const override;
  Revision Complete(const mvcc::Watcher& watcher) const override;
  Revision CompleteAll(const mvcc::WatchSink& sink) const override;
  bool MoreFollows() const override { return shared_.more_follows; }
  Revision revision() const override { return revision_; }

  // TryOpen in two steps, for a watcher on another loop. OpensAt returns the lowest revision at
  // which it could open now, if any. StartAfter fixes the start of one that asked for none.
  static std::optional<Revision> OpensAt(const mvcc::Watcher& watcher);
  static void StartAfter(mvcc::Watcher& watcher, Revision at);

  Revision compact_revision() const { return shared_.compact_revision; }
  std::size_t subscriptions() const { return subscriptions_.size(); }
  std::size_t upstreams() const { return upstreams_.size(); }
  const Nesting& nesting() const { return nesting_; }
  // Of the rings and of what catch-ups have queued; WatchMuxOptions::rings_bytes limits it.
  std::size_t ring_bytes() const { return shared_.ring_bytes + queued_bytes_; }
  bool HasUpstreams(ConnectionId connection) const;

 private:
  using Key = std::pair<mvcc::KeyRange, bool>;
  struct Connection {
    Mark mark;                          // its last watermark
    std::vector<io::StreamId> lagging;  // may have some that are over
    std::size_t upstreams = 0;
    Micros round_trip = 0;  // the shortest time that opening a stream took; 0: none has opened
  };
  struct Slot {
    Subscription* subscription = nullptr;
    bool catch_up = false;
  };
  // A walk over all subscriptions, some in each turn.
  struct Walk {
    Time at = kNever;           // when it begins
    std::optional<Key> last{};  // the last subscription that was looked at
    bool again = false;         // there is to be another one
  };

  Upstream* Find(ConnectionId connection, io::StreamId stream);
  static bool IsMain(const Subscription& s, const Upstream& u) { return &u == &s.main; }
  bool OnCreated(Subscription& s, Upstream& u, std::string_view payload);
  bool OnEvents(Subscription& s, Upstream& u, const io::Frame& frame);
  void OnCanceled(Subscription& s, Upstream& u, replica::WatchCanceledFrame canceled, bool tell);
  bool HasMemory(Subscription& s, Upstream& u, std::size_t bytes);
  bool WaitsForMemory(Subscription& s, bool& paused);
  bool OnWatermark(ConnectionId connection, std::string_view payload);
  void CaughtUp(Subscription& s, Upstream& u, const Connection& connection);
  void TrimRings();

  void GrantCredit(const Subscription& s, Upstream& u, std::size_t bytes);
  void QueueCatchUp(Subscription& s, mvcc::EncodedEventsPtr events, std::size_t wire_bytes);
  void DeliverCatchUp(Subscription& s);
  bool MayPause(Subscription& s);
  void ResumePaused();

  bool Open(Subscription& s, Upstream& u, Revision start);
  void OpenAt(ConnectionId connection, Subscription& s, Upstream& u, Revision start);
  Upstream::Request SendCreate(ConnectionId connection, const Subscription& s, std::uint32_t slot,
                               Revision start);
  void Adopt(Subscription& s, Upstream& u, const Upstream::Request& request);
  Revision ResumesAt(const Subscription& s) const;
  void Drop(Subscription& s, Upstream& u, bool tell);
  void Fail(Upstream& u, ConnectionId avoid);
  void RetryAt(Subscription& s, Time at);
  void Maintain(Subscription& s);
  void Leave(Subscription& s, Upstream& u);
  void BeginMove(Subscription& s, ConnectionId to);
  void AbortMove(Upstream& u, bool tell);
  bool OnSuccessorFrame(ConnectionId connection, const io::Frame& frame);
  void ScheduleRebalance();
  void End(Subscription& s);
  void MaintainCatchUp(Subscription& s);
  void DelayCatchUp(Subscription& s);
  bool HasTurn(Subscription& s);
  void EndCatchUp(Subscription& s);
  void Touch(Subscription& s);
  void CancelStalled();
  void ResumeDrained();
  void GiveTurns();
  template <typename Visit>
  void GoOn(Walk& walk, const Visit& visit);
  void Rebalance();

  void AdoptInner(const Subscription& s);
  void JoinWider();
  bool Join(Subscription& s);
  void FeedInner();

  const WatchMuxOptions options_;
  WatchBackends& backends_;
  Time now_ = 0;
  Revision revision_ = 0;
  MuxShared shared_;
  Nesting nesting_;
  std::map<Key, std::unique_ptr<Subscription>> subscriptions_;
  std::map<std::uint32_t, Slot> upstreams_;  // by slot; those with a connection
  std::map<ConnectionId, Connection> connections_;
  std::deque<Subscription*> touched_;  // to be looked after
  std::map<std::pair<Time, std::uint64_t>, Subscription*> retries_;
  std::set<std::uint32_t> catch_ups_;                      // slots
  std::map<std::uint64_t, Subscription*> catch_up_turns_;  // who waits for one
  std::uint64_t turns_ = 0;                                // numbers of both
  std::uint64_t watermarks_ = 0;                           // seen so far
  std::size_t queued_bytes_ = 0;                           // in Upstream::queued
  std::size_t partial_bytes_ = 0;                          // of all upstreams
  bool drained_ = false;  // a sink has room again, for which a catch-up may have paused
  std::uint32_t last_slot_ = 0;
  std::uint32_t generation_ = 0;
  Time stalls_at_ = 0;
  Walk rebalance_;  // Rebalance
  Walk join_;       // JoinWider
};

}  // namespace coppice::proxy
