// The flow control of WatchMux: credit for upstreams, and catch-ups that wait for their clients.

#include <algorithm>
#include <string>
#include <utility>

#include "proxy/watch/inner_ranges.h"
#include "proxy/watch/watch_mux.h"

namespace coppice::proxy {
namespace {

// Of WatchMuxOptions::rings_bytes, events that wait to be delivered may take one in so many.
constexpr std::size_t kWaitingShare = 4;
// Reopening a catch-up and regrowing its window takes about so many round trips.
constexpr int kPauseRoundTrips = 4;
constexpr Micros kMemoryRetry = 50 * kMillisecond;

}  // namespace

// None while whom it feeds has yet to be given what came, so that no more waits for them than
// credit was given for.
void WatchMux::GrantCredit(const Subscription& s, Upstream& u, std::size_t bytes) {
  u.window.Consume(now_, connections_.at(u.connection).round_trip, bytes);
  if (IsMain(s, u) && s.inner != nullptr && s.inner->waits()) return;
  // Other events go straight into a ring, whatever the window.
  const bool may_wait = !IsMain(s, u) || s.inner != nullptr;
  const std::size_t sharers = may_wait ? catch_ups_.size() + nesting_.feeding() : 0;
  const std::size_t size_max =
      sharers == 0 ? ReceiveWindow::kBytesMax : options_.rings_bytes / kWaitingShare / sharers;
  const std::uint32_t credit = u.window.Grant(now_, size_max);
  if (credit == 0) return;
  const std::string payload = replica::EncodeCredit(credit);
  backends_.Send(u.connection,
                 {.type = io::FrameType::kCredit, .stream = u.stream, .payload = payload});
}

// The largest rings become as large as each other, and an eighth stays free, so that this is done
// once in many events. Whoever falls off its ring is caught up.
void WatchMux::TrimRings() {
  std::vector<Subscription*> smallest_first;
  for (const auto& [key, s] : subscriptions_) {
    if (s->ring_bytes() != 0) smallest_first.push_back(s.get());
  }
  // Stable: a run does not depend on addresses.
  std::stable_sort(smallest_first.begin(), smallest_first.end(),
                   [](const Subscription* a, const Subscription* b) {
                     return a->ring_bytes() < b->ring_bytes();
                   });
  std::size_t left = options_.rings_bytes - options_.rings_bytes / 8 - queued_bytes_;
  std::size_t rings = smallest_first.size();
  for (Subscription* s : smallest_first) {
    s->TrimRing(left / rings--);
    left -= s->ring_bytes();
    if (s->behind() != 0) Touch(*s);
  }
}

// Returns false, and has closed the stream, if `bytes` more of its revision do not fit. Withholding
// credit would not bound memory, because every stream may overdraw it by a whole revision.
bool WatchMux::HasMemory(Subscription& s, Upstream& u, std::size_t bytes) {
  const mvcc::EventMemory& memory = options_.memory;
  if (u.partial != nullptr && u.partial->bytes.size() > memory.limits().revision) {
    OnCanceled(s, u, {0, replica::kWatchTooLarge, u.partial->revision}, /*tell=*/true);
    return false;
  }
  if (u.partial != nullptr) {
    // Of the revisions that arrive in parts at the same time, the furthest is the last to yield.
    if (partial_bytes_ - u.partial_bytes <= memory.limits().revision / 2) return true;
  } else if (!memory.is_short() || (!memory.exhausted() && bytes <= memory.Allowance())) {
    return true;
  }
  memory.CountPause();
  if (IsMain(s, u)) {
    u.paused = true;
    Drop(s, u, /*tell=*/true);
  } else {
    s.catch_up_paused = true;
    EndCatchUp(s);
  }
  return false;
}

bool WatchMux::WaitsForMemory(Subscription& s, bool& paused) {
  const mvcc::EventMemory& memory = options_.memory;
  paused = paused ? memory.is_short() || partial_bytes_ > memory.limits().revision / 4
                  : s.created() && memory.exhausted();
  if (paused) RetryAt(s, now_ + kMemoryRetry);
  return paused;
}

void WatchMux::HastenWatermarks() {
  const std::string none = replica::EncodeCredit(0);
  for (const auto& [id, connection] : connections_) {
    if (connection.upstreams == 0) continue;
    backends_.Send(id,
                   {.type = io::FrameType::kCredit, .stream = {.slot = kSlotBit}, .payload = none});
  }
}

void WatchMux::QueueCatchUp(Subscription& s, mvcc::EncodedEventsPtr events,
                            std::size_t wire_bytes) {
  queued_bytes_ += CostOf(*events);
  s.catch_up->queued.push_back({std::move(events), wire_bytes});
  DeliverCatchUp(s);
}

// Events that are delivered to full sinks are lost, and their watchers need another catch-up.
void WatchMux::DeliverCatchUp(Subscription& s) {
  Upstream& u = *s.catch_up;
  if (u.queued.empty()) return;
  const bool more_follows = shared_.more_follows;
  while (!u.queued.empty()) {
    if (s.CatchUpBlocked() && MayPause(s)) return;
    const Upstream::Queued next = std::move(u.queued.front());
    u.queued.pop_front();
    queued_bytes_ -= CostOf(*next.events);
    shared_.more_follows = more_follows || !u.queued.empty();
    s.OnCatchUpEvents(next.events);
    if (!s.CatchUpDone()) GrantCredit(s, u, next.wire_bytes);
    // While others wait for this catch-up to end, its pauses share one deadline.
    if (u.pause_until != kNever && catch_up_turns_.empty() && !s.AwaitsNextCatchUp()) {
      u.pause_until = kNever;
    }
  }
}

// A catch-up waits for its clients only as long as starting it again would take.
bool WatchMux::MayPause(Subscription& s) {
  Upstream& u = *s.catch_up;
  if (u.pause_until == kNever) {
    const Micros reopening = kPauseRoundTrips * connections_.at(u.connection).round_trip;
    u.pause_until = now_ + std::max(reopening, options_.pause_min);
  }
  if (now_ >= u.pause_until || queued_bytes_ > options_.rings_bytes / kWaitingShare) return false;
  RetryAt(s, u.pause_until);
  return true;
}

void WatchMux::ResumePaused() {
  if (!std::exchange(drained_, false)) return;
  for (const std::uint32_t slot : catch_ups_) {
    Subscription& s = *upstreams_.at(slot).subscription;
    if (!s.catch_up->queued.empty()) Touch(s);
  }
}

}  // namespace coppice::proxy
