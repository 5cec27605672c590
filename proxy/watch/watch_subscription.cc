#include "proxy/watch/watch_subscription.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/replica/watch/watch_events.h"
#include "proxy/watch/inner_ranges.h"

namespace coppice::proxy {

using State = MuxWatcher::State;
using mvcc::EncodedEventsPtr;
using replica::Filter;
using replica::kWatchCompacted;
using replica::kWatchTooSlow;

Subscription::Subscription(mvcc::KeyRange range, bool prev_kv, MuxShared& shared)
    : RangeEntry(std::move(range)), prev_kv_(prev_kv), shared_(shared) {}

Subscription::~Subscription() {
  shared_.ring_bytes -= ring_bytes_;
  for (auto& list : live_) {
    for (MuxWatcher* watcher : list) delete watcher;
  }
  for (MuxWatcher* watcher : behind_) delete watcher;
  for (MuxWatcher* watcher : prepared_) delete watcher;
}

// --- The main upstream.

void Subscription::OnCreated(Revision at) {
  if (created()) return;  // it resumes: what it has missed will come
  refusal_.reset();
  mark_.complete = at;
  ring_first_ = at + 1;
  // Whose start lay in the future before Reset, and does not any more: the history has the rest.
  for (auto& list : live_) {
    for (std::size_t i = list.size(); i-- > 0;) {
      MuxWatcher& watcher = *list[i];
      if (watcher.next > at) continue;
      Unlist(watcher);
      ListBehind(watcher);
    }
  }
}

void Subscription::Follow(const Mark* mark) {
  mark_.complete = complete();
  if (mark == mark_.follows) return;
  for (const auto& list : live_) {
    for (const MuxWatcher* watcher : list) {
      shared_.marks.Remove(*watcher->sink, mark_.follows);
      shared_.marks.Add(*watcher->sink, mark);
    }
  }
  mark_.follows = mark;
}

bool Subscription::BringUp(Subscription& inner) const {
  constexpr std::size_t kEventsMax = 100;
  if (!inner.created()) {
    inner.OnCreated(complete());
    return true;
  }
  if (inner.complete() >= complete()) return true;
  if (inner.complete() + 1 < ring_first_) return false;
  const auto first = FindInRing(inner.complete() + 1);
  std::size_t events = 0;
  for (auto it = first; it != ring_.end(); ++it) {
    events += (*it)->size();
    if (events > kEventsMax) return false;
  }
  shared_.more_follows = true;
  for (auto it = first; it != ring_.end(); ++it) {
    const EncodedEventsPtr wanted = replica::Within(*it, inner.range);
    if (wanted != nullptr && !COPPICE_MUTANT(kJoinWiderAhead)) inner.OnEvents(wanted);
  }
  inner.mark_.complete = complete();
  return true;
}

void Subscription::OnEvents(const EncodedEventsPtr& received) {
  if (received->revision <= complete() && !COPPICE_MUTANT(kResumeWatchEarly)) return;
  const EncodedEventsPtr events = shared_.memory.Intern(received);
  mark_.complete = events->revision;
  ring_.push_back(events);
  ring_bytes_ += CostOf(*events);
  shared_.ring_bytes += CostOf(*events);
  for (std::size_t variant = 0; variant < kVariants; ++variant) {
    if (live_[variant].empty()) continue;
    const EncodedEventsPtr wanted =
        Visible(events, {.no_put = (variant & 1) != 0, .no_delete = (variant & 2) != 0});
    if (wanted != nullptr) DeliverLive(live_[variant], wanted);
  }
  TrimRing(shared_.ring_bytes_max);
}

// Returns what a watcher with `filters` gets of `events`, or null. They may have been encoded
// before a compaction that has since removed their prev_kv.
EncodedEventsPtr Subscription::Visible(const EncodedEventsPtr& events,
                                       mvcc::WatchFilters filters) const {
  EncodedEventsPtr wanted = Filter(events, filters);
  const bool compacted =
      events->revision <= shared_.compact_revision && !COPPICE_MUTANT(kCompactedPrevKv);
  if (wanted != nullptr && prev_kv_ && compacted) wanted = replica::WithoutPrevKv(*wanted);
  return shared_.memory.Intern(std::move(wanted));
}

void Subscription::DeliverLive(std::vector<MuxWatcher*>& list, const EncodedEventsPtr& events) {
  for (std::size_t i = 0; i < list.size();) {
    MuxWatcher& watcher = *list[i];
    if (watcher.next > events->revision) {
      ++i;
    } else if (Takes(watcher)) {
      watcher.sink->OnEvents(watcher, events);
      ++i;
    } else {
      Unlist(watcher);  // another takes its place in the list
      watcher.next = events->revision;
      ListBehind(watcher);
    }
  }
}

// Whether it is given what comes: that hangs on its own stream alone, whoever else is full.
bool Subscription::Takes(const MuxWatcher& watcher) const {
  if (COPPICE_MUTANT(kWaitForSlowest) && waiting_ != 0) return false;
  return watcher.sink->writable;
}

void Subscription::TrimRing(std::size_t bytes_max) {
  while (ring_bytes_ > bytes_max) {
    const std::size_t cost = CostOf(*ring_.front());
    ring_first_ = ring_.front()->revision + 1;
    ring_bytes_ -= cost;
    shared_.ring_bytes -= cost;
    ring_.pop_front();
  }
}

void Subscription::Reset(Gap gap) {
  gap.last = std::max(gap.last, complete());
  if (!created() && gap.compact_revision == 0) {
    gap.last = INT64_MAX;
    refusal_ = gap.reason;
    NotifyPrepared();
  }
  Follow(nullptr);
  mark_.complete = 0;
  TrimRing(0);
  for (auto& list : live_) CancelInGap(gap, list);
  CancelInGap(gap, behind_);
}

void Subscription::CancelInGap(const Gap& gap, std::vector<MuxWatcher*>& list) {
  for (std::size_t i = list.size(); i-- > 0;) {
    if (list[i]->next <= gap.last) Cancel(*list[i], gap.compact_revision, gap.reason);
  }
}

// --- Those behind.

void Subscription::Pump() {
  if (!created()) return;
  for (std::size_t i = behind_.size(); i-- > 0;) {
    MuxWatcher& watcher = *behind_[i];
    const bool reached = Takes(watcher) && watcher.next >= ring_first_;
    if (reached && PumpOne(watcher)) {
      Unlist(watcher);
      // It has begun, which Complete() looks at. After Reset the upstream may be far behind it.
      watcher.next = std::max(watcher.next, complete() + 1);
      watcher.begun = true;
      List(watcher, State::kLive);
    } else if (!watcher.sink->writable && !watcher.catching_up) {
      Unlist(watcher);
      ListBehind(watcher);
    }
  }
}

void Subscription::Resume(MuxWatcher& watcher) {
  --waiting_;
  --watcher.sink->behind;
  ListBehind(watcher);
}

std::deque<EncodedEventsPtr>::const_iterator Subscription::FindInRing(Revision next) const {
  return std::lower_bound(
      ring_.begin(), ring_.end(), next,
      [](const EncodedEventsPtr& events, Revision next) { return events->revision < next; });
}

// False if the sink is full before the ring's end.
bool Subscription::PumpOne(MuxWatcher& watcher) {
  watcher.catching_up = false;
  shared_.more_follows = true;
  const Revision next = COPPICE_MUTANT(kJoinSeesPastTwice) ? 0 : watcher.next;
  for (auto it = FindInRing(next); it != ring_.end(); ++it) {
    const EncodedEventsPtr wanted = Visible(*it, watcher.filters);
    if (wanted == nullptr) continue;
    if (!watcher.sink->writable) {
      watcher.next = wanted->revision;
      return false;
    }
    watcher.sink->OnEvents(watcher, wanted);
  }
  return true;
}

bool Subscription::Needs(const MuxWatcher& watcher) const {
  return watcher.sink->writable && watcher.next < ring_first_;
}

bool Subscription::NeedsCatchUp() const {
  return std::any_of(behind_.begin(), behind_.end(),
                     [this](const MuxWatcher* watcher) { return Needs(*watcher); });
}

bool Subscription::AwaitsNextCatchUp() const {
  return std::any_of(behind_.begin(), behind_.end(), [this](const MuxWatcher* watcher) {
    return !watcher->catching_up && Needs(*watcher);
  });
}

bool Subscription::CatchUpBlocked() const {
  return !CatchUpDone() &&
         std::none_of(behind_.begin(), behind_.end(), [](const MuxWatcher* watcher) {
           return watcher->catching_up && watcher->sink->writable;
         });
}

std::optional<Revision> Subscription::BeginCatchUp(Revision cohort) {
  const auto wants = [this](const MuxWatcher* watcher) { return Needs(*watcher); };
  if (catch_up != nullptr) {  // it may be shared by those who need only what it has still to bring
    for (MuxWatcher* watcher : behind_) {
      watcher->catching_up =
          watcher->catching_up || (wants(watcher) && watcher->next >= catch_up_next_);
    }
    return std::nullopt;
  }
  Revision from = INT64_MAX;
  for (const MuxWatcher* watcher : behind_) {
    if (wants(watcher)) from = std::min(from, watcher->next);
  }
  if (from == INT64_MAX) return std::nullopt;
  for (MuxWatcher* watcher : behind_) {
    watcher->catching_up = wants(watcher) && watcher->next <= from + cohort;
  }
  catch_up_next_ = from;
  catch_up_joined_ = false;
  return from;
}

void Subscription::OnCatchUpEvents(const EncodedEventsPtr& events) {
  // Once it was told of what the ring has, the rest is left to the ring: should that lose it before
  // they take it from there, they are caught up again.
  if (catch_up_joined_ || events->revision < catch_up_next_) return;
  if (events->revision >= ring_first_) {  // the ring has this, or the main upstream will bring it
    catch_up_next_ = ring_first_;
    catch_up_joined_ = true;
    return;
  }
  std::array<std::optional<EncodedEventsPtr>, kVariants> filtered;
  for (MuxWatcher* watcher : behind_) {
    if (!watcher->catching_up || watcher->next > events->revision) continue;
    auto& wanted = filtered[Variant(watcher->filters)];
    if (!wanted.has_value()) wanted = Visible(events, watcher->filters);
    if (*wanted == nullptr) continue;
    if (watcher->sink->writable) {
      watcher->sink->OnEvents(*watcher, *wanted);
    } else {
      watcher->next = events->revision;
      watcher->catching_up = false;
    }
  }
  catch_up_next_ = events->revision + 1;
  catch_up_joined_ = catch_up_next_ >= ring_first_;
}

void Subscription::OnCatchUpComplete(Revision revision) {
  if (catch_up_joined_) return;
  catch_up_next_ = std::max(catch_up_next_, std::min(revision + 1, ring_first_));
  catch_up_joined_ = catch_up_next_ >= ring_first_;
}

bool Subscription::CatchUpDone() const {
  if (catch_up_joined_) return true;
  return std::none_of(behind_.begin(), behind_.end(),
                      [](const MuxWatcher* watcher) { return watcher->catching_up; });
}

void Subscription::EndCatchUp() {
  for (MuxWatcher* watcher : behind_) {
    if (!std::exchange(watcher->catching_up, false)) continue;
    watcher->next = std::max(watcher->next, catch_up_next_);
  }
  catch_up.reset();
}

void Subscription::FailCatchUp(const Gap& gap) {
  for (std::size_t i = behind_.size(); i-- > 0;) {
    MuxWatcher& watcher = *behind_[i];
    if (!watcher.catching_up) continue;
    watcher.next = std::max(watcher.next, catch_up_next_);
    if (watcher.next <= gap.last && watcher.next < ring_first_) {
      Cancel(watcher, gap.compact_revision, gap.reason);
    }
  }
}

void Subscription::CancelStalled(MuxWatcher& watcher, Revision compact_revision) {
  if (watcher.next >= ring_first_) return;
  const bool compacted = watcher.next < compact_revision;
  Cancel(watcher, compacted ? compact_revision : 0, compacted ? kWatchCompacted : kWatchTooSlow);
}

// --- Watchers.

MuxWatcher* Subscription::Add(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  auto* watcher = new MuxWatcher(sink, *this);
  watcher->filters = spec.filters;
  watcher->next = spec.start;
  watcher->floor = spec.min_revision;
  List(*watcher, State::kPrepared);
  ++watchers_;
  return watcher;
}

bool Subscription::TryOpen(MuxWatcher& watcher, Revision compact_revision) {
  if (!can_open()) return false;
  const Revision start = watcher.next;
  // It opens at a revision that was committed, whether the upstream has reached it or not; "now" is
  // not below what the stream has seen.
  Revision at = std::max(complete(), watcher.floor);
  if (start == 0) at = std::max(at, watcher.sink->floor);
  Unlist(watcher);
  watcher.begun = watcher.begun || start == 0;
  watcher.next = start == 0 ? at + 1 : start;
  if (watcher.next > complete()) {
    List(watcher, State::kLive);
  } else {
    ListBehind(watcher);
  }
  watcher.sink->OnOpened(watcher, at);
  if (!watcher.begun && start < compact_revision) {
    Cancel(watcher, compact_revision, kWatchCompacted);
  } else if (refusal_) {
    Cancel(watcher, 0, *refusal_);
  }
  return true;
}

void Subscription::Remove(MuxWatcher& watcher) {
  Unlist(watcher);
  --watchers_;
  delete &watcher;
}

void Subscription::Cancel(MuxWatcher& watcher, Revision compact_revision, std::string_view reason) {
  watcher.sink->OnCanceled(watcher, compact_revision, reason);
  Remove(watcher);
}

Revision Subscription::Complete(const MuxWatcher& watcher) const {
  const Revision revision = complete();
  const Revision since = watcher.next - (watcher.begun ? 1 : 0);
  return watcher.state == State::kLive && since <= revision ? revision : 0;
}

void Subscription::NotifyPrepared() {
  for (MuxWatcher* watcher : prepared_) watcher->sink->OnReady(*watcher);
}

std::vector<MuxWatcher*>& Subscription::ListOf(const MuxWatcher& watcher) {
  switch (watcher.state) {
    case State::kPrepared:
      return prepared_;
    case State::kBehind:
      return behind_;
    case State::kLive:
    case State::kWaiting:
      break;
  }
  return live_[Variant(watcher.filters)];
}

void Subscription::ListBehind(MuxWatcher& watcher) {
  ++watcher.sink->behind;
  if (watcher.sink->writable) return List(watcher, State::kBehind);
  watcher.state = State::kWaiting;
  shared_.waiting.Add(watcher);
  ++waiting_;
}

void Subscription::List(MuxWatcher& watcher, State state) {
  watcher.state = state;
  if (state == State::kLive) shared_.marks.Add(*watcher.sink, mark_.follows);
  std::vector<MuxWatcher*>& list = ListOf(watcher);
  watcher.position = static_cast<std::uint32_t>(list.size());
  list.push_back(&watcher);
}

void Subscription::Unlist(MuxWatcher& watcher) {
  if (watcher.state == State::kLive) shared_.marks.Remove(*watcher.sink, mark_.follows);
  if (watcher.state == State::kBehind || watcher.state == State::kWaiting) --watcher.sink->behind;
  if (watcher.state == State::kWaiting) {
    shared_.waiting.Remove(watcher);
    --waiting_;
    return;
  }
  std::vector<MuxWatcher*>& list = ListOf(watcher);
  COPPICE_DCHECK(list[watcher.position] == &watcher);
  list[watcher.position] = list.back();
  list[watcher.position]->position = watcher.position;
  list.pop_back();
}

}  // namespace coppice::proxy
