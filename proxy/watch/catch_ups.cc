#include "proxy/watch/catch_ups.h"

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

namespace coppice::proxy {
namespace {

// Reopening a catch-up and regrowing its window takes about so many round trips.
constexpr int kPauseRoundTrips = 4;
// With its reference count, and its slot or its turn.
constexpr std::size_t kCatchUpBytes = sizeof(CatchUp) + 80;

// The watcher needs older events than its ring has, would take them, and is in no cohort.
bool NeedsCohort(const MuxWatcher* w) {
  return !w->replaying && w->sink->writable && w->next < w->subscription->ring_first();
}

}  // namespace

CatchUp::CatchUp(CatchUps& all, Subscription& s)
    : Upstream(s, /*live=*/false),
      all_(all),
      charge_(all.shared_.options.watch_memory, kCatchUpBytes) {}

// Adds the watchers whose next revision is in [next_, last] to the cohort.
void CatchUp::Enlist(Revision last) {
  for (MuxWatcher* w : subscription_->behind()) {
    if (NeedsCohort(w) && w->next >= next_ && w->next <= last) w->replaying = true;
  }
}

bool CatchUp::HasCohort() const {
  return std::ranges::any_of(subscription_->behind(), &MuxWatcher::replaying);
}

void CatchUp::OnEvents(mvcc::EncodedEventsPtr events, std::size_t wire_bytes) {
  all_.queued_bytes_ += CostOf(*events);
  queue_.push_back({std::move(events), wire_bytes});
  Drain();
}

void CatchUp::Drain() {
  const bool more_follows = all_.shared_.more_follows;
  while (!queue_.empty() && !Pauses()) {
    const Queued first = std::move(queue_.front());
    queue_.pop_front();
    all_.queued_bytes_ -= CostOf(*first.events);
    all_.shared_.more_follows = more_follows || !queue_.empty();
    Deliver(first.events);
    if (!HasCohort()) continue;
    all_.upstreams_.Consume(*this, first.wire_bytes);
    all_.upstreams_.GrantCredit(*this, /*queues=*/true);
    // While others wait for this cohort to end, its pauses share one deadline.
    if (pause_until_ == kNever || !all_.turns_.empty()) continue;
    if (std::ranges::none_of(subscription_->behind(), NeedsCohort)) pause_until_ = kNever;
  }
}

// A watcher whose sink is full drops out of the cohort at the next event. If all would, the
// catch-up waits for them, but only as long as starting it again would take.
bool CatchUp::Pauses() {
  const auto takes = [](const MuxWatcher* w) { return w->replaying && w->sink->writable; };
  if (std::ranges::any_of(subscription_->behind(), takes) || !HasCohort()) return false;
  const Time now = all_.shared_.now;
  if (pause_until_ == kNever) {
    const Micros reopening = kPauseRoundTrips * all_.upstreams_.round_trip(connection());
    pause_until_ = now + std::max(reopening, all_.shared_.options.pause_min);
  }
  if (now >= pause_until_ || all_.queued_bytes_ > all_.upstreams_.queue_bytes_max()) return false;
  subscription_->TouchAt(pause_until_);
  return true;
}

void CatchUp::Deliver(const mvcc::EncodedEventsPtr& events) {
  Subscription& s = *subscription_;
  if (events->revision < s.ring_first()) {  // else the ring has it, or the feed will bring it
    s.CancelUnlessQuiet(events->revision);
    std::array<std::optional<mvcc::EncodedEventsPtr>, MuxWatcher::kVariants> filtered;
    for (MuxWatcher* w : s.behind()) {
      if (!w->replaying || w->next > events->revision) continue;
      auto& wanted = filtered[w->variant()];
      if (!wanted.has_value()) wanted = s.Visible(events, w->filters);
      if (*wanted != nullptr) w->Replay(*wanted);
    }
  }
  Advance(events->revision + 1);
  s.ExtendRing(std::exchange(quiet_from_, events->revision + 1), events->revision);
}

// The stream has brought everything below `next`.
void CatchUp::Advance(Revision next) {
  const Revision ring_first = subscription_->ring_first();
  next_ = std::max(next_, std::min(next, ring_first));
  for (MuxWatcher* w : subscription_->behind()) {
    if (!w->replaying) continue;
    w->next = std::max(w->next, next_);
    w->replaying = w->next < ring_first;
  }
}

void CatchUp::OnClosed() {
  for (const Queued& each : queue_) all_.queued_bytes_ -= CostOf(*each.events);
  queue_.clear();
}

void CatchUp::OnGap(const Gap& gap) {
  const std::vector<MuxWatcher*>& behind = subscription_->behind();
  const Revision last = std::min(gap.last, subscription_->ring_first() - 1);
  for (std::size_t i = behind.size(); i-- > 0;) {
    // The other cohorts would only wait for the same compaction.
    if (behind[i]->next > last || (!behind[i]->replaying && gap.compact_revision == 0)) continue;
    all_.shared_.Cancel(*behind[i], gap);
  }
}

void CatchUps::Maintain(Subscription& s) {
  if (CatchUp* const c = s.catch_up.get()) {
    upstreams_.MoveIfStale(*c);
    c->Drain();
    if (!c->idle() && c->HasCohort()) return c->Enlist(INT64_MAX);
    Stop(*c);
  }
  Revision from = INT64_MAX;
  for (const MuxWatcher* w : s.behind()) {
    if (NeedsCohort(w)) from = std::min(from, w->next);
  }
  if (from == INT64_MAX) return;
  if (s.catch_up == nullptr) s.catch_up = std::make_shared<CatchUp>(*this, s);
  Start(*s.catch_up, from);
}

void CatchUps::Start(CatchUp& c, Revision from) {
  if (upstreams_.WaitsForMemory(c)) return;
  if (full()) {
    if (c.turn_ == 0) c.turn_ = ++last_turn_;
    turns_[c.turn_] = &c;
    return;
  }
  turns_.erase(std::exchange(c.turn_, 0));
  if (!upstreams_.Open(c, from)) return;
  c.next_ = c.quiet_from_ = from;
  c.pause_until_ = kNever;
  c.Enlist(from + shared_.options.cohort_revisions);
  c.running_ = true;
  running_.push_back(&c);
  upstreams_.CountQueues(1);
}

void CatchUps::Stop(CatchUp& c) {
  if (!std::exchange(c.running_, false)) return;
  std::erase(running_, &c);
  upstreams_.CountQueues(-1);
  upstreams_.Close(c);
  for (MuxWatcher* w : c.subscription_->behind()) w->replaying = false;
}

void CatchUps::Remove(Subscription& s) {
  if (s.catch_up == nullptr) return;
  Stop(*s.catch_up);
  turns_.erase(s.catch_up->turn_);
  s.catch_up = nullptr;
}

void CatchUps::OnWatermark(ConnectionId connection) {
  for (CatchUp* c : running_) {
    if (c->connection() != connection || !c->current()) continue;
    if (c->queue_.empty()) {
      const Revision next = upstreams_.watermark(connection) + 1;
      c->Advance(next);
      c->subscription_->ExtendRing(c->quiet_from_, next);
    }
    c->subscription_->Touch();
  }
}

void CatchUps::Poll() {
  if (std::exchange(drained_, false)) {
    for (CatchUp* c : running_) {
      if (!c->queue_.empty()) c->subscription_->Touch();
    }
  }
  for (std::size_t i = running_.size(); i < shared_.options.catch_ups_max && !turns_.empty(); ++i) {
    CatchUp& c = *turns_.begin()->second;
    turns_.erase(std::exchange(c.turn_, 0));
    c.subscription_->Touch();
  }
}

}  // namespace coppice::proxy
