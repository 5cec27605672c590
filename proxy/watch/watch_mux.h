#pragma once

#include <cstddef>
#include <optional>

#include "proxy/watch/catch_ups.h"
#include "proxy/watch/feeds.h"
#include "proxy/watch/upstreams.h"
#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {

// WatchMux serves a proxy's watchers from few streams to backends, and forwards events as encoded.
// The watchers of one range share a Subscription. That gets new events from its Feed, and old ones
// from a CatchUp. Both are Upstreams, which change backends without a watcher noticing. Inputs mark
// subscriptions as touched, and Poll opens and closes the streams that those need.
//
// There may be 100,000 ranges: whatever changes for many of them at once is done some at a time,
// over several turns, and nothing walks over all of them for a frame, a watermark or a client.
//
// Pure: frames of backends, lost connections and `now` in; frames out by WatchBackends, events out
// by sinks. Thread: its loop.
class WatchMux final : public mvcc::WatchSource {
 public:
  WatchMux(const WatchMuxOptions& options, WatchBackends& backends)
      : shared_(options), upstreams_(shared_, backends) {}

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
  void Learn(Revision revision, Revision compacted) { shared_.Learn(revision, compacted); }
  // A client waits for progress: asks the backends to send their watermarks without delay.
  void HastenWatermarks() { upstreams_.HastenWatermarks(); }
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
  Revision revision() const override { return shared_.revision; }

  // Prepare, for a watcher on another loop.
  mvcc::Watcher* PrepareRemote(const mvcc::WatchSpec& spec, RemoteSink& sink);
  // An open watcher gets the events from `next` on again, because its loop has dropped them.
  void Rewind(mvcc::Watcher& watcher, Revision next);
  // TryOpen in two steps, for a watcher on another loop. OpensAt returns the lowest revision at
  // which it could open now, if any. StartAfter fixes the start of one that asked for none.
  static std::optional<Revision> OpensAt(const mvcc::Watcher& watcher);
  static void StartAfter(mvcc::Watcher& watcher, Revision at);

  std::size_t subscriptions() const { return subscriptions_.size(); }
  std::size_t upstreams() const { return upstreams_.size(); }
  const Feeds& feeds() const { return feeds_; }
  // Of the rings and of what catch-ups have queued; WatchMuxOptions::rings_bytes limits it.
  std::size_t ring_bytes() const { return shared_.ring_bytes + catch_ups_.queued_bytes(); }
  void ResizeRings(std::size_t rings_bytes);  // Poll is to follow
  bool HasUpstreams(ConnectionId connection) const { return upstreams_.Uses(connection); }

 private:
  void Maintain(Subscription& s);
  void TrimRings();

  MuxShared shared_;
  SubscriptionMap subscriptions_;
  Upstreams upstreams_;
  Feeds feeds_{shared_, upstreams_, subscriptions_};
  CatchUps catch_ups_{shared_, upstreams_};
};

}  // namespace coppice::proxy
