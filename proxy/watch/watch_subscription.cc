#include "proxy/watch/watch_subscription.h"

#include <algorithm>

#include "common/base/mutant.h"
#include "common/replica/watch/watch_events.h"

namespace coppice::proxy {

using State = MuxWatcher::State;
using mvcc::EncodedEventsPtr;

namespace {

// With its places in a list and in its stream's map.
constexpr std::size_t kMuxWatcherBytes = sizeof(MuxWatcher) + 32;

// With its node in the map, whose key is a second copy of the range.
std::size_t BytesOfSubscription(const mvcc::KeyRange& range) {
  constexpr std::size_t kNodeAndListsBytes = 112;
  return sizeof(SubscriptionMap::value_type) + kNodeAndListsBytes + 2 * mvcc::KeyBytesOf(range);
}

}  // namespace

void MuxShared::Cancel(replica::Cursor& watcher, const Gap& gap) {
  if (gap.undeliverable) return watchers.CancelUndeliverable(watcher, gap.last, gap.reason);
  watchers.Cancel(watcher, gap.compact_revision, gap.reason);
}

void MuxShared::Link(replica::Cursor& cursor) {
  auto& watcher = static_cast<MuxWatcher&>(cursor);
  Subscription& s = *watcher.subscription;
  if (watcher.state == State::kLive) {
    s.live_.Add(watcher);
    marks.Add(*watcher.sink, s.mark_.follows);
  } else if (watcher.state == State::kBehind) {
    replica::AddToList(s.behind_, watcher);
    s.Touch();
  } else {
    ++s.waiting_;
  }
}

void MuxShared::Unlink(replica::Cursor& cursor) {
  auto& watcher = static_cast<MuxWatcher&>(cursor);
  Subscription& s = *watcher.subscription;
  if (watcher.state == State::kLive) {
    s.live_.Remove(watcher);
    marks.Remove(*watcher.sink, s.mark_.follows);
  } else if (watcher.state == State::kWaiting) {
    --s.waiting_;
  } else {
    replica::RemoveFromList(watcher.state == State::kBehind ? s.behind_ : s.prepared_, watcher);
  }
}

void MuxShared::Delete(replica::Cursor& cursor) {
  Subscription& s = SubscriptionOf(cursor);
  delete static_cast<MuxWatcher*>(&cursor);
  --s.watchers_;
  charge.Remove(kMuxWatcherBytes);
  s.Touch();
}

Subscription::Subscription(mvcc::KeyRange the_range, bool prev_kv, MuxShared& shared)
    : RangeEntry(std::move(the_range)), prev_kv_(prev_kv), shared_(shared) {
  shared_.charge.Add(BytesOfSubscription(range));
}

Subscription::~Subscription() {
  shared_.charge.Remove(BytesOfSubscription(range));
  if (timer_) shared_.timers.erase(*timer_);
  shared_.ring_bytes -= ring_bytes_;
  live_.ForEachList([](const auto& list) {
    for (MuxWatcher* watcher : list) delete watcher;
  });
  for (MuxWatcher* watcher : behind_) delete watcher;
  for (MuxWatcher* watcher : prepared_) delete watcher;
}

void Subscription::TouchAt(Time at) {
  if (timer_ && (*timer_)->first <= at) return;
  if (timer_) shared_.timers.erase(*timer_);
  timer_ = shared_.timers.emplace(at, this);
}

void Subscription::OnTimer() {
  shared_.timers.erase(*std::exchange(timer_, std::nullopt));
  Touch();
}

void Subscription::OnCreated(Revision at) {
  if (created()) return;
  refusal_.reset();
  mark_.complete = at;
  ring_first_ = at + 1;
  // A start that lay in the future before Reset may now be history.
  live_.ForEachList([&](const auto& list) { shared_.watchers.Skip(list, 0, at); });
  NotifyPrepared();
}

void Subscription::OnEvents(EncodedEventsPtr received) {
  const Revision revision = received->revision;
  if (revision <= complete() && !COPPICE_MUTANT(kResumeWatchEarly)) return;
  CancelUnlessQuiet(revision);
  mark_.complete = revision;
  ring_.push_back(shared_.options.memory.Intern(std::move(received)));
  const std::size_t cost = CostOf(*ring_.back());
  ring_bytes_ += cost;
  shared_.ring_bytes += cost;
  if (COPPICE_MUTANT(kWaitForSlowest) && waiting_ != 0) {
    live_.ForEachList([&](const auto& list) { shared_.watchers.Skip(list, revision, revision); });
  }
  if (watchers_ > 1) live_.Regroup();
  for (std::size_t variant = 0; variant < MuxWatcher::kVariants; ++variant) {
    const MuxWatcher* const any = live_.Find(variant);
    if (any == nullptr) continue;
    const EncodedEventsPtr wanted = Visible(ring_.back(), any->filters);
    if (wanted != nullptr) live_.Deliver(variant, wanted, shared_.watchers);
  }
  TrimRing(shared_.options.ring_bytes);
}

void Subscription::Follow(const Mark* mark) {
  mark_.complete = complete();
  if (mark == mark_.follows) return;
  live_.ForEachList([&](const auto& list) {
    for (const MuxWatcher* watcher : list) {
      shared_.marks.Remove(*watcher->sink, mark_.follows);
      shared_.marks.Add(*watcher->sink, mark);
    }
  });
  mark_.follows = mark;
}

bool Subscription::AdvanceTo(const Subscription& wider) {
  constexpr std::size_t kEventsMax = 100;
  OnCreated(wider.complete());
  if (complete() >= wider.complete()) return true;
  if (complete() + 1 < wider.ring_first_) return false;
  const auto first = wider.FindInRing(complete() + 1);
  std::size_t events = 0;
  for (auto it = first; it != wider.ring_.end(); ++it) {
    events += (*it)->size();
    if (events > kEventsMax) return false;
  }
  shared_.more_follows = true;
  for (auto it = first; it != wider.ring_.end(); ++it) {
    const EncodedEventsPtr wanted = replica::Within(*it, range);
    if (wanted != nullptr && !COPPICE_MUTANT(kJoinWiderAhead)) OnEvents(wanted);
  }
  mark_.complete = wider.complete();
  return true;
}

void Subscription::Reset(Gap gap) {
  gap.last = std::max(gap.last, complete());
  if (!created() && gap.compact_revision == 0) {
    gap = {.last = INT64_MAX, .reason = gap.reason};
    refusal_ = gap.reason;
    NotifyPrepared();
  }
  Follow(nullptr);
  mark_.complete = 0;
  TrimRing(0);
  const auto cancel = [&](const std::vector<MuxWatcher*>& list) {
    for (std::size_t i = list.size(); i-- > 0;) {
      if (list[i]->next > gap.last) continue;
      shared_.Cancel(*list[i], gap);
    }
  };
  live_.ForEachList(cancel);
  cancel(behind_);
}

void Subscription::CancelUnlessQuiet(Revision revision) {
  if (revision > shared_.compact_revision) return;
  const auto cancel = [&](const std::vector<MuxWatcher*>& list) {
    for (std::size_t i = list.size(); i-- > 0;) {
      if (list[i]->next > revision || list[i]->quiet_through < revision) continue;
      shared_.watchers.Cancel(*list[i], shared_.compact_revision, replica::kWatchCompacted);
    }
  };
  live_.ForEachList(cancel);
  cancel(behind_);
}

MuxWatcher* Subscription::Add(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  auto* watcher = new MuxWatcher(spec, sink);
  watcher->filters = spec.filters;
  watcher->subscription = this;
  replica::AddToList(prepared_, *watcher);
  ++watchers_;
  shared_.charge.Add(kMuxWatcherBytes);
  Touch();
  return watcher;
}

bool Subscription::TryOpen(MuxWatcher& watcher) {
  if (!can_open()) return false;
  // It opens at a committed revision, whether or not the feed has reached that.
  const Revision at = std::max(complete(), watcher.MinOpenRevision());
  if (watcher.StartsBelow(shared_.compact_revision)) {
    watcher.quiet_through = shared_.compact_revision;
  }
  shared_.watchers.Open(watcher, at, complete());
  if (MissesChange(watcher)) {
    shared_.watchers.Cancel(watcher, shared_.compact_revision, replica::kWatchCompacted);
  } else if (refusal_) {
    shared_.watchers.Cancel(watcher, 0, *refusal_);
  } else if (watcher.quiet_through != 0 && watcher.state == State::kLive) {
    shared_.watchers.CountResumed();
  }
  Touch();
  return true;
}

// As far as the ring tells. Clients watch from revision 1 to learn the compaction revision.
bool Subscription::MissesChange(const MuxWatcher& watcher) const {
  if (watcher.quiet_through == 0) return false;
  const auto first = FindInRing(watcher.next);
  return watcher.next == 1 || (first != ring_.end() && (*first)->revision <= watcher.quiet_through);
}

void Subscription::NotifyPrepared() {
  for (MuxWatcher* watcher : prepared_) watcher->sink->OnReady(*watcher);
}

// The events may have been encoded before a compaction that has since removed their prev_kv.
EncodedEventsPtr Subscription::Visible(const EncodedEventsPtr& events,
                                       mvcc::WatchFilters filters) const {
  EncodedEventsPtr wanted =
      filters == mvcc::WatchFilters{} ? events : replica::Filter(events, filters);
  const bool compacted =
      events->revision <= shared_.compact_revision && !COPPICE_MUTANT(kCompactedPrevKv);
  if (wanted != nullptr && prev_kv_ && compacted) wanted = replica::WithoutPrevKv(*wanted);
  return shared_.options.memory.Intern(std::move(wanted));
}

void Subscription::ReplayRing() {
  if (!created()) return;
  for (std::size_t i = behind_.size(); i-- > 0;) {
    MuxWatcher& watcher = *behind_[i];
    if (MissesChange(watcher)) {  // it came while the watcher waited for its sink
      shared_.watchers.Cancel(watcher, shared_.compact_revision, replica::kWatchCompacted);
    } else if (watcher.sink->writable && watcher.next >= ring_first_ && ReplayRingTo(watcher)) {
      if (watcher.quiet_through != 0 && !watcher.begun) shared_.watchers.CountResumed();
      shared_.watchers.GoLive(watcher, complete());
    } else if (!watcher.sink->writable && !watcher.replaying) {
      shared_.watchers.Park(watcher);
    }
  }
}

// Returns false if the sink is full before the ring's end.
bool Subscription::ReplayRingTo(MuxWatcher& watcher) {
  if (COPPICE_MUTANT(kWaitForSlowest) && waiting_ != 0) return false;
  shared_.more_follows = true;
  const Revision next = COPPICE_MUTANT(kJoinSeesPastTwice) ? 0 : watcher.next;
  for (auto it = FindInRing(next); it != ring_.end(); ++it) {
    const EncodedEventsPtr wanted = Visible(*it, watcher.filters);
    if (wanted != nullptr && !watcher.Replay(wanted)) return false;
  }
  return true;
}

Subscription::Ring::const_iterator Subscription::FindInRing(Revision next) const {
  const auto first = ring_.begin() + static_cast<std::ptrdiff_t>(ring_head_);
  return std::ranges::lower_bound(first, ring_.end(), next, {}, &mvcc::EncodedEvents::revision);
}

void Subscription::ExtendRing(Revision first, Revision end) {
  if (created() && end >= ring_first_) ring_first_ = std::min(ring_first_, first);
}

void Subscription::TrimRing(std::size_t bytes_max) {
  while (ring_bytes_ > bytes_max) {
    const EncodedEventsPtr oldest = std::move(ring_[ring_head_++]);
    const std::size_t cost = CostOf(*oldest);
    ring_first_ = oldest->revision + 1;
    ring_bytes_ -= cost;
    shared_.ring_bytes -= cost;
  }
  if (ring_head_ <= ring_.size() / 2) return;
  ring_.erase(ring_.begin(), ring_.begin() + static_cast<std::ptrdiff_t>(ring_head_));
  ring_.shrink_to_fit();
  ring_head_ = 0;
}

}  // namespace coppice::proxy
