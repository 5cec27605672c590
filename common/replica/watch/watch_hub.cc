#include "common/replica/watch/watch_hub.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "common/base/check.h"
#include "common/base/mutant.h"
#include "common/replica/watch/watch_events.h"

namespace coppice::replica {
namespace {

using State = HubWatcher::State;

HubWatcher& Of(mvcc::Watcher& watcher) {
  return static_cast<HubWatcher&>(watcher);
}

}  // namespace

WatchHub::WatchHub(const WatchHubOptions& options, Revision revision, Revision compact_revision)
    : options_(options),
      revision_(revision),
      compact_(compact_revision),
      step_left_(options.step_bytes) {}

WatchHub::~WatchHub() {
  index_.ForEachGroup([](WatchGroup& group) {
    for (HubWatcher* watcher : group.live) delete watcher;
    for (HubWatcher* watcher : group.behind) delete watcher;
  });
  for (HubWatcher* watcher : prepared_) delete watcher;
}

void WatchHub::OnBatch(const mvcc::EventBatchPtr& batch, bool more) {
  const Revision known = fresh_.batches.empty() ? revision_ : fresh_.batches.back()->revision;
  if (batch->revision <= known) return;
  if (batch->revision > known + 1) Skip(batch->revision - 1);
  fresh_.batches.push_back(batch);
  Match(fresh_, more);
}

void WatchHub::OnView(Revision revision, Revision compact_revision) {
  compact_ = std::max(compact_, compact_revision);
  may_scan_ = planner_.size() != 0 || waiting_.ready();
  const Revision known = fresh_.batches.empty() ? revision_ : fresh_.batches.back()->revision;
  if (revision <= known) return;
  Skip(revision);
  WakePrepared();
}

// Whoever wants revisions after revision_ and up to `last` goes behind, and reads them as history.
void WatchHub::Skip(Revision last) {
  Abandon(fresh_);
  PutBehind(last + 1);
  revision_ = last;
}

bool WatchHub::Continue() {
  step_left_ = options_.step_bytes;
  if (Match(fresh_) && answered_) MatchHistory();
  return !fresh_.batches.empty() || (answered_ && !paused());
}

void WatchHub::WakePrepared() {
  for (HubWatcher* watcher : std::exchange(refused_, {})) {
    watcher->refused = false;
    watcher->sink->OnReady(*watcher);
  }
}

// The revisions after revision_ and before `limit` were skipped: who wants one goes behind.
void WatchHub::PutBehind(Revision limit) {
  index_.ForEachGroup([this, limit](WatchGroup& group) {
    for (std::size_t i = group.live.size(); i-- > 0;) {
      HubWatcher& watcher = *group.live[i];
      if (watcher.next < limit) GoBehind(watcher, std::max(watcher.next, revision_ + 1));
    }
  });
}

// False: it takes another step.
bool WatchHub::Match(Matching& matching, bool more) {
  while (!matching.batches.empty()) {
    const mvcc::EventBatchPtr batch = matching.batches.front();
    for (; watchers_ > 0 && matching.event < batch->events.size(); ++matching.event) {
      if (step_left_ == 0 || !MayEncode(matching)) return false;
      const std::size_t bytes =
          AddToGroups(batch->events[matching.event], batch->revision, matching);
      step_left_ -= std::min(step_left_, bytes);
      if (COPPICE_MUTANT(kSplitRevision)) DeliverTouched(matching);
    }
    // What is already encoded needs no ticket unless memory is short.
    if (memory().is_short() && !MayEncode(matching)) return false;
    matching.event = 0;
    matching.batches.pop_front();
    if (!matching.history) revision_ = batch->revision;
    more_follows_ = more || !matching.batches.empty();
    DeliverTouched(matching);
    if (!matching.targets.empty()) matching.targets.pop_front();
    if (!matching.history) WakePrepared();
  }
  return true;
}

// Returns false if history has to wait. The encoding of a new revision is stopped instead.
bool WatchHub::MayEncode(Matching& matching) {
  const std::size_t bytes = matching.encoded.bytes();
  if (bytes == 0 || matching.encoded.stopped()) return true;
  if (!matching.large && bytes <= memory().Allowance()) return true;
  matching.large = true;
  if (ticket_.Acquire()) return true;
  if (matching.history) return false;
  matching.encoded.Stop();
  matching.large = false;
  ReleaseTicket();
  return true;
}

void WatchHub::ReleaseTicket() {
  const bool reads = scan_out_ && need_.revision_bytes != 0;
  if (!fresh_.large && !past_.large && !reads) ticket_.Release();
}

void WatchHub::DeliverTouched(Matching& matching) {
  for (WatchGroup* group : matching.touched) {
    const SharedEvents::Ptr built =
        std::exchange(group->building[matching.history ? 1 : 0], nullptr);
    if (built->cut || matching.encoded.stopped()) {
      OnCut(*group, matching, *built);
    } else {
      const auto events = built->original != nullptr ? built->original : memory().Intern(built);
      if (events != built) built->original = events;
      matching.history ? DeliverHistory(*group, events) : DeliverLive(*group, events);
    }
    if (group->idle()) index_.Remove(group);
  }
  matching.touched.clear();
  matching.encoded.Clear();
  if (std::exchange(matching.large, false)) ReleaseTicket();
}

// The group's watchers get a new revision from history, with the values read. If a scan had no room
// for it, they get it from a lookup, which holds only their own events. Otherwise it can never fit.
void WatchHub::OnCut(WatchGroup& group, const Matching& matching,
                     const SharedEvents::Encoded& events) {
  ++group.prepared;  // the group stays
  const std::vector<HubWatcher*> watchers = matching.history ? group.behind : group.live;
  for (HubWatcher* watcher : watchers) {
    if (watcher->next > events.revision || (matching.history && !watcher->scanning)) continue;
    const bool last_try = !matching.targets.empty() || HistoryPlanner::MustScan(*watcher);
    if (events.oversized || (matching.history && last_try)) {
      oversized_ = events.revision;
      Cancel(*watcher, 0, kWatchTooLarge);
      continue;
    }
    if (matching.history) {
      Unlist(*watcher);
      watcher->scanning = false;
      watcher->scans_left = 0;
      lookup_only_ = true;
    }
    GoBehind(*watcher, events.revision);
  }
  --group.prepared;
}

void WatchHub::Abandon(Matching& matching) {
  for (WatchGroup* group : matching.touched) {
    group->building[matching.history ? 1 : 0] = nullptr;
    if (group->idle()) index_.Remove(group);
  }
  matching.touched.clear();
  matching.encoded.Clear();
  matching.batches.clear();
  matching.event = 0;
  matching.large = false;
  ReleaseTicket();
}

// Returns how many bytes that took, or as much work.
std::size_t WatchHub::AddToGroups(const mvcc::Event& event, Revision revision, Matching& matching) {
  constexpr std::size_t kEventWork = 64;
  const bool is_delete = event.record->tombstone();
  const bool forget = COPPICE_MUTANT(kForgetPredecessor) && event.prev && !event.prev->has_value();
  // prev_kv is the key at the revision before, which etcd cannot read once that is compacted.
  const bool with_prev = revision > compact_ && !forget;
  getting_.clear();
  const auto add = [&](WatchGroup& group) {
    if (is_delete ? group.filters.no_delete : group.filters.no_put) return;
    if ((matching.history ? group.behind : group.live).empty()) return;
    SharedEvents::Ptr& building = group.building[matching.history ? 1 : 0];
    if (building == nullptr) matching.touched.push_back(&group);
    getting_.push_back({&building, group.prev_kv && with_prev});
  };
  if (matching.targets.empty()) {
    index_.ForEachMatch(event.record->key(), add);
  } else {
    add(*matching.targets.front());
  }
  return (getting_.size() + 1) * kEventWork + matching.encoded.Add(event, revision, getting_);
}

void WatchHub::DeliverLive(WatchGroup& group, const mvcc::EncodedEventsPtr& events) {
  for (std::size_t i = 0; i < group.live.size();) {
    HubWatcher& watcher = *group.live[i];
    if (watcher.next > events->revision) {
      ++i;
    } else if (watcher.sink->writable) {
      watcher.sink->OnEvents(watcher, events);
      ++i;
    } else {
      GoBehind(watcher, events->revision);  // another takes its place in the list
    }
  }
}

void WatchHub::DeliverHistory(WatchGroup& group, const mvcc::EncodedEventsPtr& events) {
  for (HubWatcher* watcher : group.behind) {
    if (!watcher->scanning || watcher->next > events->revision) continue;
    if (watcher->sink->writable) {
      watcher->sink->OnEvents(*watcher, events);
    } else {
      watcher->next = events->revision;
      watcher->scanning = false;
    }
  }
}

std::optional<NeedHistory> WatchHub::PollHistory() {
  if (read_again_ && ticket_.Acquire()) {
    read_again_ = false;
    return need_;
  }
  if (scan_out_ || !may_scan_ || scan_failed_) return std::nullopt;
  ResumeDrained();
  std::optional<NeedHistory> need = planner_.Plan(revision_);
  may_scan_ = scan_out_ = need.has_value();
  if (!scan_out_) return std::nullopt;
  need->step_bytes = memory().limits().step;
  need->lookup_only = !need->lookups.empty() && std::exchange(lookup_only_, false);
  need_ = *need;
  return need;
}

void WatchHub::OnHistory(const History& history) {
  COPPICE_CHECK(scan_out_ && !answered_, "history comes only when it was asked for");
  if (history.needs_ticket) {
    need_.revision_bytes = memory().limits().revision;
    read_again_ = true;
    return;
  }
  if (history.error != mvcc::Error::kNone) return ScanFailed(history.error);
  planner_.OnAnswer(history);
  for (const mvcc::EventBatchPtr& batch : history.batches) {
    if (batch->revision < history.next) past_.batches.push_back(batch);
  }
  for (std::size_t i = 0; i < history.lookups.size(); ++i) {
    for (const mvcc::EventBatchPtr& batch : history.lookups[i].batches) {
      past_.batches.push_back(batch);
      past_.targets.push_back(&planner_.group(i));
    }
  }
  answered_ = true;
  MatchHistory();
}

// What is damaged stays so, and whoever waits for it has to be told. It may be the value before a
// change: then those who did not ask for it go on without them.
void WatchHub::ScanFailed(mvcc::Error error) {
  scan_out_ = false;
  ReleaseTicket();
  may_scan_ = false;  // until OnView says what changed: asking at once would spin
  scan_failed_ = error == mvcc::Error::kUnreadable;
  const std::vector<HubWatcher*> readers = planner_.Fail();
  const bool prev_kv = std::any_of(readers.begin(), readers.end(), [](const HubWatcher* watcher) {
    return watcher->group->prev_kv;
  });
  for (HubWatcher* reader : readers) {
    HubWatcher& watcher = *reader;
    if (error == mvcc::Error::kCompacted) {
      if (watcher.next < compact_) Cancel(watcher, compact_, kWatchCompacted);
    } else if (error == mvcc::Error::kDamaged && watcher.group->prev_kv == prev_kv) {
      Cancel(watcher, 0, kWatchDamaged);
    }
  }
}

// Not while a new revision is under way: whoever went live in the middle of it would miss a part.
void WatchHub::MatchHistory() {
  if (!fresh_.batches.empty() || !Match(past_)) return;
  scan_out_ = answered_ = false;
  ReleaseTicket();
  FinishScan();
}

void WatchHub::FinishScan() {
  for (HubWatcher* watcher : planner_.Finish(revision_)) {
    Unlist(*watcher);
    // Complete() takes `next` for the start, and this one has started.
    GoLive(*watcher, revision_);
    ++caught_up_;
  }
}

void WatchHub::Tick(Time now, Revision ring_first) {
  scan_failed_ = false;
  if (!scan_out_) planner_.ParkFull();
  for (mvcc::Watcher* base : waiting_.BlockedSince(now - options_.stall_max)) {
    HubWatcher& watcher = Of(*base);
    if (watcher.next >= ring_first) continue;
    const bool compacted = watcher.next < compact_;
    Cancel(watcher, compacted ? compact_ : 0, compacted ? kWatchCompacted : kWatchTooSlow);
  }
}

mvcc::Watcher* WatchHub::Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  WatchGroup* group = index_.FindOrAdd(spec.range, spec.filters, spec.prev_kv);
  auto* watcher = new HubWatcher(group, sink);
  watcher->next = spec.start;
  watcher->floor = spec.min_revision;
  AddAll(prepared_, *watcher);
  ++group->prepared;
  ++watchers_;
  return watcher;
}

bool WatchHub::TryOpen(mvcc::Watcher& base) {
  HubWatcher& watcher = Of(base);
  // While a revision is under way it would miss what is matched already.
  const bool settled = fresh_.batches.empty();
  const Revision start = watcher.next;
  const Revision floor = std::max(watcher.floor, start == 0 ? watcher.sink->floor : 0);
  if (!settled || revision_ < floor) return Refuse(watcher);
  Unlist(watcher);
  if (start == 0 || start > revision_) {
    GoLive(watcher, start == 0 ? revision_ : start);
  } else {
    GoBehind(watcher, start);
  }
  watcher.sink->OnOpened(watcher, revision_);
  if (start != 0 && start < compact_) Cancel(watcher, compact_, kWatchCompacted);
  return true;
}

// Not yet: OnReady comes when the revision has changed.
bool WatchHub::Refuse(HubWatcher& watcher) {
  if (!std::exchange(watcher.refused, true)) AddToGroup(refused_, watcher);
  return false;
}

void WatchHub::Close(mvcc::Watcher& watcher) {
  Free(Of(watcher));
}

void WatchHub::Drained(mvcc::WatchSink& sink) {
  waiting_.OnDrained(sink);
  may_scan_ = may_scan_ || planner_.size() != 0 || waiting_.ready();
}

Revision WatchHub::Complete(const mvcc::Watcher& base) const {
  const auto& watcher = static_cast<const HubWatcher&>(base);
  return watcher.state == State::kLive && watcher.next <= revision_ ? revision_ : 0;
}

Revision WatchHub::CompleteAll(const mvcc::WatchSink& sink) const {
  return sink.behind == 0 ? revision_ : 0;
}

void WatchHub::GoLive(HubWatcher& watcher, Revision next) {
  watcher.state = State::kLive;
  watcher.next = next;
  AddToGroup(watcher.group->live, watcher);
}

void WatchHub::GoBehind(HubWatcher& watcher, Revision next) {
  if (watcher.state == State::kLive) {
    Unlist(watcher);
    watcher.scans_left = HistoryPlanner::kScansNearHead;
  }
  watcher.next = next;
  ListBehind(watcher);
  watcher.sink->OnBehind(watcher);
}

void WatchHub::ListBehind(HubWatcher& watcher) {
  ++watcher.sink->behind;
  if (!watcher.sink->writable) {
    watcher.state = State::kWaiting;
    ++watcher.group->prepared;
    waiting_.Add(watcher);
    return;
  }
  watcher.state = State::kBehind;
  planner_.Add(watcher);
  may_scan_ = true;
}

void WatchHub::Park(HubWatcher& watcher) {
  Unlist(watcher);
  ListBehind(watcher);
}

void WatchHub::ResumeDrained() {
  for (std::size_t i = 0; i < options_.resumed_max; ++i) {
    mvcc::Watcher* const watcher = waiting_.TakeReady();
    if (watcher == nullptr) return;
    --watcher->sink->behind;
    --Of(*watcher).group->prepared;
    ListBehind(Of(*watcher));
  }
}

void WatchHub::Unlist(HubWatcher& watcher) {
  switch (watcher.state) {
    case State::kPrepared:
      RemoveAll(prepared_, watcher);
      if (std::exchange(watcher.refused, false)) RemoveFromGroup(refused_, watcher);
      --watcher.group->prepared;
      break;
    case State::kLive:
      RemoveFromGroup(watcher.group->live, watcher);
      break;
    case State::kBehind:
      planner_.Remove(watcher);
      --watcher.sink->behind;
      break;
    case State::kWaiting:
      waiting_.Remove(watcher);
      --watcher.group->prepared;
      --watcher.sink->behind;
      break;
  }
}

void WatchHub::Cancel(HubWatcher& watcher, Revision compact, std::string_view reason) {
  watcher.sink->OnCanceled(watcher, compact, reason);
  Free(watcher);
}

void WatchHub::Free(HubWatcher& watcher) {
  Unlist(watcher);
  WatchGroup* const group = watcher.group;
  delete &watcher;
  --watchers_;
  if (group->idle()) index_.Remove(group);
}

}  // namespace coppice::replica
