#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "common/base/receive_window.h"
#include "proxy/watch/sweep.h"
#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {

// Upstream receives the events of a subscription's range from a backend, over one stream at a time.
// Upstreams keeps its state and calls its hooks; a Feed or a CatchUp consumes the events.
class Upstream {
 public:
  virtual ~Upstream() = default;
  Upstream(const Upstream&) = delete;
  Upstream& operator=(const Upstream&) = delete;

  ConnectionId connection() const { return stream_.request.connection; }
  bool idle() const { return connection() == kNoConnection; }
  bool open() const { return stream_.open; }
  // It is open, and its connection's watermark covers it.
  bool current() const { return stream_.open && !stream_.lagging; }
  void SkipBackoff() { retry_at_ = 0; }

 protected:
  // A feed's upstream is `live`: it backs off exponentially, is rebalanced, and moves only once the
  // other backend has accepted its start, which that one may have compacted.
  Upstream(Subscription& subscription, bool live) : subscription_(&subscription), live_(live) {}

  Subscription* subscription_;

 private:
  friend class Upstreams;
  // A kWatchCreate that was sent.
  struct Request {
    ConnectionId connection = kNoConnection;
    io::StreamId id{};
    Revision start = 0;
    Time sent_at = 0;
  };
  struct Stream {
    Request request;
    Request successor;  // replaces it once its backend accepts that; has the same slot
    ReceiveWindow window{0};
    std::shared_ptr<mvcc::EncodedEvents> partial;  // a revision of which parts are missing
    std::size_t partial_bytes = 0;                 // of its frames
    std::uint64_t lagged_at = 0;                   // the last watermark that named it
    Revision stuck_at = 0;  // its next revision when its backend was last reported stale...
    Time stuck_since = 0;   // ...and since when
    bool open = false;      // the backend has answered
    bool lagging = false;   // the connection's watermark does not cover it yet
    bool stale = false;     // its backend is not fresh any more
  };

  virtual Revision next() const = 0;                 // the first revision that the consumer lacks
  virtual Revision Start() const { return next(); }  // of a new stream; 0: the backend's next
  virtual void OnCreated(Revision /*at*/) {}         // the stream delivers what follows `at`
  // A whole revision. The consumer reports `wire_bytes` to Upstreams::Consume.
  virtual void OnEvents(mvcc::EncodedEventsPtr events, std::size_t wire_bytes) = 0;
  virtual void OnMark(const Mark* /*mark*/) {}  // the watermark that now covers it, or null
  virtual void OnClosed() = 0;
  virtual void OnGap(const Gap& gap) = 0;  // after OnClosed; may destroy the upstream

  Stream stream_;
  const bool live_;
  bool paused_ = false;  // it was closed because memory is short
  std::uint32_t failures_ = 0;
  Time retry_at_ = 0;
  ConnectionId avoid_ = kNoConnection;  // it canceled the last stream
  Cancellations cancellations_;
};

// Upstreams speaks the watch protocol (watch_wire.h) for a mux: it opens, moves and closes streams,
// assembles revisions, tracks watermarks and grants credit. An input that concerns a stream touches
// its subscription. It points to each upstream from Open until Close, and owns none.
// Pure. Thread: the mux's loop.
class Upstreams {
 public:
  Upstreams(MuxShared& shared, WatchBackends& backends) : shared_(shared), backends_(backends) {}

  // For an idle upstream. If it has to wait, both touch its subscription again later.
  bool WaitsForMemory(Upstream& u);
  bool Open(Upstream& u, Revision start);
  void Close(Upstream& u, bool tell = true);  // `tell`: send kWatchCancel
  // After OnStale, moves `u` to a fresher backend, chosen for each upstream so that they spread.
  void MoveIfStale(Upstream& u);
  // A little later, live upstreams move to where a new one of their range would open.
  void ScheduleRebalance() { rebalance_.Schedule(); }

  void Consume(Upstream& u, std::size_t wire_bytes);
  // The windows of the consumers that queue events share queue_bytes_max().
  void GrantCredit(Upstream& u, bool queues);
  void CountQueues(int change) { queues_ += change; }
  std::size_t queue_bytes_max() const { return shared_.options.rings_bytes / 4; }

  // As in WatchMux.
  bool OnFrame(ConnectionId connection, const io::Frame& frame);
  void OnLost(ConnectionId connection);
  void OnStale(ConnectionId connection);
  void HastenWatermarks();
  void Poll();

  Time sweep_at() const { return rebalance_.at(); }
  std::size_t size() const { return slots_.size(); }
  bool Uses(ConnectionId connection) const;
  Revision watermark(ConnectionId id) const { return connections_.at(id).mark.complete; }
  Micros round_trip(ConnectionId id) const { return connections_.at(id).round_trip; }

 private:
  struct Connection {
    Mark mark;                          // its last watermark
    std::vector<io::StreamId> lagging;  // may have some that are closed
    std::size_t streams = 0;
    Micros round_trip = 0;  // the shortest time that opening a stream took; 0: none has opened
  };

  Upstream* Find(ConnectionId connection, io::StreamId id) const;
  void OpenAt(ConnectionId connection, Upstream& u, Revision start);
  Upstream::Request SendCreate(ConnectionId to, Upstream& u, std::uint32_t slot, Revision start);
  void Adopt(Upstream& u, const Upstream::Request& request);
  void Withdraw(Upstream::Request& request, bool tell);
  void BackOff(Upstream& u);
  void BeginMove(Upstream& u, ConnectionId to);
  bool OnSuccessorFrame(ConnectionId connection, const io::Frame& frame);
  bool OnCreated(Upstream& u, std::string_view payload);
  bool OnEvents(Upstream& u, const io::Frame& frame);
  bool HasMemory(Upstream& u, std::size_t bytes);
  void OnCanceled(Upstream& u, replica::WatchCanceledFrame canceled, bool tell);
  bool OnWatermark(ConnectionId id, std::string_view payload);

  MuxShared& shared_;
  WatchBackends& backends_;
  std::map<std::uint32_t, Upstream*> slots_;  // all but the idle ones
  std::map<ConnectionId, Connection> connections_;
  Sweep<decltype(slots_)> rebalance_{shared_, slots_};
  std::uint64_t watermarks_ = 0;   // seen so far
  std::size_t partial_bytes_ = 0;  // of all streams
  std::size_t queues_ = 0;
  std::uint32_t last_slot_ = 0;
  std::uint32_t generation_ = 0;
};

}  // namespace coppice::proxy
