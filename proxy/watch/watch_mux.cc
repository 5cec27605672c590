#include "proxy/watch/watch_mux.h"

#include <algorithm>
#include <vector>

#include "common/base/mutant.h"

namespace coppice::proxy {

mvcc::Watcher* WatchMux::Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  const auto [it, added] =
      subscriptions_.try_emplace({spec.range, spec.prev_kv}, spec.range, spec.prev_kv, shared_);
  if (added) feeds_.Add(it->second);
  return it->second.Add(spec, sink);
}

mvcc::Watcher* WatchMux::PrepareRemote(const mvcc::WatchSpec& spec, RemoteSink& sink) {
  auto* const watcher = static_cast<MuxWatcher*>(Prepare(spec, sink));
  watcher->remote = true;
  return watcher;
}

void WatchMux::Rewind(mvcc::Watcher& watcher, Revision next) {
  shared_.watchers.FallBehind(static_cast<MuxWatcher&>(watcher), next);
  SubscriptionOf(watcher).Touch();  // it may have left a catch-up's cohort
}

bool WatchMux::TryOpen(mvcc::Watcher& watcher) {
  return SubscriptionOf(watcher).TryOpen(static_cast<MuxWatcher&>(watcher));
}

std::optional<Revision> WatchMux::OpensAt(const mvcc::Watcher& watcher) {
  const Subscription& s = SubscriptionOf(watcher);
  return s.can_open() ? std::optional(s.complete()) : std::nullopt;
}

void WatchMux::StartAfter(mvcc::Watcher& watcher, Revision at) {
  static_cast<MuxWatcher&>(watcher).StartAfter(at);
}

void WatchMux::Close(mvcc::Watcher& watcher) {
  shared_.watchers.Close(static_cast<MuxWatcher&>(watcher));
}

void WatchMux::Drained(mvcc::WatchSink& sink) {
  shared_.watchers.OnDrained(sink);
  catch_ups_.OnDrained();
}

const mvcc::KeyRange& WatchMux::RangeOf(const mvcc::Watcher& watcher) const {
  const Subscription& s = SubscriptionOf(watcher);
  if (COPPICE_MUTANT(kCheckWiderRange) && s.feed->root() != nullptr) return s.feed->root()->range;
  return s.range;
}

Revision WatchMux::Complete(const mvcc::Watcher& watcher) const {
  return static_cast<const MuxWatcher&>(watcher).Complete(SubscriptionOf(watcher).complete());
}

Revision WatchMux::CompleteAll(const mvcc::WatchSink& sink) const {
  return sink.behind == 0 ? shared_.marks.Least(sink) : 0;
}

bool WatchMux::OnFrame(Time now, ConnectionId connection, const io::Frame& frame) {
  shared_.now = now;
  if (!upstreams_.OnFrame(connection, frame)) return false;
  if (frame.type == io::FrameType::kWatermark) catch_ups_.OnWatermark(connection);
  if (ring_bytes() > shared_.options.rings_bytes) TrimRings();
  return true;
}

void WatchMux::OnLost(Time now, ConnectionId connection) {
  shared_.now = now;
  upstreams_.OnLost(connection);
}

void WatchMux::OnStale(Time now, ConnectionId connection) {
  shared_.now = now;
  upstreams_.OnStale(connection);
}

void WatchMux::OnBackendUp(Time now) {
  shared_.now = now;
  for (const auto& [at, s] : shared_.timers) s->Touch();
  for (Subscription* s : shared_.touched) s->feed->SkipBackoff();
  upstreams_.ScheduleRebalance();
}

void WatchMux::Poll(Time now) {
  const WatchMuxOptions& options = shared_.options;
  shared_.now = now;
  while (shared_.next_timer() <= now) shared_.timers.begin()->second->OnTimer();
  shared_.watchers.Resume(options.resumed_max);
  catch_ups_.Poll();
  feeds_.Poll();
  upstreams_.Poll();
  for (std::size_t i = 0; i < options.subscriptions_max && !shared_.touched.empty(); ++i) {
    Subscription& s = *shared_.touched.front();
    shared_.touched.pop_front();
    s.touched = false;
    Maintain(s);
  }
  if (ring_bytes() > options.rings_bytes) TrimRings();
}

Time WatchMux::NextDeadline() const {
  const bool busy = shared_.watchers.can_resume() || catch_ups_.busy() || feeds_.busy();
  if (busy || !shared_.touched.empty()) return shared_.now;
  if (subscriptions_.empty()) return kNever;
  const Time sweep_at = std::min(upstreams_.sweep_at(), feeds_.sweep_at());
  return std::min(shared_.next_timer(), std::max(sweep_at, shared_.now));
}

void WatchMux::Maintain(Subscription& s) {
  if (s.watchers() == 0) {
    catch_ups_.Remove(s);
    feeds_.Remove(s);
    subscriptions_.erase({s.range, s.prev_kv()});
    return;
  }
  feeds_.Maintain(s);
  if (s.behind().empty() && s.catch_up == nullptr) return;
  catch_ups_.Maintain(s);
  s.ReplayRing();
  if (!s.has_laggards()) catch_ups_.Remove(s);
}

void WatchMux::ResizeRings(std::size_t rings_bytes) {
  shared_.options.rings_bytes = rings_bytes;
  if (ring_bytes() > rings_bytes) TrimRings();
}

// The largest rings shrink to the same size, and an eighth stays free, so that this is done once in
// many events. A watcher that falls off its ring gets a catch-up.
void WatchMux::TrimRings() {
  std::vector<Subscription*> smallest_first;
  for (auto& [key, s] : subscriptions_) {
    if (s.ring_bytes() != 0) smallest_first.push_back(&s);
  }
  // Stable: a run does not depend on addresses.
  std::ranges::stable_sort(smallest_first, {}, &Subscription::ring_bytes);
  const std::size_t limit = shared_.options.rings_bytes;
  std::size_t left = limit - std::min(limit, limit / 8 + catch_ups_.queued_bytes());
  std::size_t rings = smallest_first.size();
  for (Subscription* s : smallest_first) {
    s->TrimRing(left / rings--);
    left -= s->ring_bytes();
    if (!s->behind().empty()) s->Touch();
  }
}

}  // namespace coppice::proxy
