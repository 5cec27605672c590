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

// With its places in a list and in its stream's map.
constexpr std::size_t kHubWatcherBytes = sizeof(HubWatcher) + 32;

HubWatcher& Of(mvcc::Watcher& watcher) {
  return static_cast<HubWatcher&>(watcher);
}

void Replay(const WatchGroup& group, const mvcc::EncodedEventsPtr& events) {
  for (HubWatcher* watcher : group.behind) {
    if (watcher->replaying && watcher->next <= events->revision) watcher->Replay(events);
  }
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
  for (HubWatcher* watcher : unproven_) delete watcher;
  for (HubWatcher* watcher : prepared_) delete watcher;
  for (HubWatcher* watcher : refused_) delete watcher;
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
  may_scan_ = planner_.size() != 0 || watchers_.can_resume();
  const Revision known = fresh_.batches.empty() ? revision_ : fresh_.batches.back()->revision;
  if (revision <= known) return;
  Skip(revision);
  WakePrepared();
}

// Whoever wants revisions after revision_ and up to `last` goes behind, and reads them as history.
void WatchHub::Skip(Revision last) {
  Abandon(fresh_);
  index_.ForEachGroup([&](WatchGroup& group) { watchers_.Skip(group.live, revision_ + 1, last); });
  revision_ = last;
}

bool WatchHub::Continue() {
  step_left_ = options_.step_bytes;
  proofs_.BeginStep();
  // By turns, so that newcomers do not overtake a watcher for good.
  while (proving() && SkipCompacted(*unproven_[proof_turn_ %= unproven_.size()])) ++proof_turn_;
  if (Match(fresh_) && answered_) MatchHistory();
  return !fresh_.batches.empty() || (answered_ && !paused());
}

void WatchHub::WakePrepared() {
  if (refused_.empty()) return;
  for (HubWatcher* watcher : std::exchange(refused_, {})) {
    watcher->refused = false;
    AddToList(prepared_, *watcher);
    watcher->sink->OnReady(*watcher);
  }
}

// False: it takes another step.
bool WatchHub::Match(Matching& matching, bool more) {
  while (!matching.batches.empty()) {
    if (matching.event == 0) matching.encoded.set_bytes_max(memory().limits().revision);
    const mvcc::EventBatchPtr batch = matching.batches.front();
    for (; watcher_count_ > 0 && matching.event < batch->events.size(); ++matching.event) {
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
    if (!matching.history) {
      WakePrepared();
    } else if (!matching.batches.empty() &&
               planner_.EndsBefore(matching.batches.front()->revision)) {
      matching.batches.clear();
    }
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
      matching.history ? Replay(*group, events) : watchers_.Deliver(group->live, events);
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
  ++group.users;  // the group stays
  const std::vector<HubWatcher*> watchers = matching.history ? group.behind : group.live;
  for (HubWatcher* watcher : watchers) {
    if (watcher->next > events.revision || (matching.history && !watcher->replaying)) continue;
    const bool last_try = !matching.targets.empty() || HistoryPlanner::MustScan(*watcher);
    if (events.oversized || (matching.history && last_try)) {
      oversized_ = events.revision;
      watchers_.CancelUndeliverable(*watcher, events.revision, kWatchTooLarge);
      continue;
    }
    if (matching.history) {
      planner_.StopScanning(*watcher);
      lookup_only_ = true;
    }
    watchers_.FallBehind(*watcher, events.revision);
  }
  --group.users;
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

std::optional<NeedHistory> WatchHub::PollHistory() {
  if (read_again_ && ticket_.Acquire()) {
    read_again_ = false;
    return need_;
  }
  if (scan_out_ || !may_scan_ || scan_failed_) return std::nullopt;
  watchers_.Resume(options_.resumed_max);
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

// Returns false if the watcher has to wait for a later step.
bool WatchHub::SkipCompacted(HubWatcher& watcher) {
  const std::optional<Revision> last =
      proofs_.LastChange(RangeOf(watcher), watcher.next, compact_, revision_);
  if (!last.has_value()) {
    SetUnproven(watcher, true);
    return false;
  }
  if (*last >= watcher.next) {
    watcher.next = *last;
    watchers_.Cancel(watcher, compact_, kWatchCompacted);
    return true;
  }
  SetUnproven(watcher, false);
  watchers_.CountResumed();
  if (compact_ > revision_) {
    watchers_.GoLive(watcher, compact_);
    return true;
  }
  if (watcher.state == State::kBehind) planner_.StopScanning(watcher);
  watcher.next = compact_;
  return true;
}

void WatchHub::SetUnproven(HubWatcher& watcher, bool unproven) {
  if (watcher.unproven == unproven) return;
  // It is live if the hub lags behind both its start and the compaction.
  if (watcher.state == State::kLive) watchers_.FallBehind(watcher, watcher.next);
  Unlink(watcher);
  watcher.unproven = unproven;
  Link(watcher);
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
      if (watcher.next < compact_) SkipCompacted(watcher);
    } else if (error == mvcc::Error::kDamaged && watcher.group->prev_kv == prev_kv) {
      watchers_.CancelUndeliverable(watcher, revision_, kWatchDamaged);
    }
  }
}

// Not while a new revision is under way: whoever went live in the middle of it would miss a part.
void WatchHub::MatchHistory() {
  if (!fresh_.batches.empty() || !Match(past_)) return;
  scan_out_ = answered_ = false;
  ReleaseTicket();
  for (HubWatcher* watcher : planner_.Finish(revision_)) {
    watchers_.GoLive(*watcher, revision_);
    ++caught_up_;
  }
}

mvcc::Watcher* WatchHub::Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) {
  auto* watcher = new HubWatcher(spec, sink);
  watcher->group = index_.FindOrAdd(spec.range, spec.filters, spec.prev_kv);
  ++watcher->group->users;
  ++watcher_count_;
  charge_.Add(kHubWatcherBytes);
  AddToList(prepared_, *watcher);
  return watcher;
}

bool WatchHub::TryOpen(mvcc::Watcher& base) {
  HubWatcher& watcher = Of(base);
  // While a revision is under way it would miss what is matched already.
  if (fresh_.batches.empty() && revision_ >= watcher.MinOpenRevision()) {
    const bool compacted = watcher.StartsBelow(compact_);
    watchers_.Open(watcher, revision_, revision_);
    if (compacted) SkipCompacted(watcher);
    return true;
  }
  if (!std::exchange(watcher.refused, true)) {  // OnReady comes when the revision has changed
    RemoveFromList(prepared_, watcher);
    AddToList(refused_, watcher);
  }
  return false;
}

void WatchHub::Close(mvcc::Watcher& watcher) {
  watchers_.Close(Of(watcher));
}

void WatchHub::Drained(mvcc::WatchSink& sink) {
  watchers_.OnDrained(sink);
  may_scan_ = may_scan_ || planner_.size() != 0 || watchers_.can_resume();
}

Revision WatchHub::Complete(const mvcc::Watcher& watcher) const {
  return static_cast<const Cursor&>(watcher).Complete(revision_);
}

Revision WatchHub::CompleteAll(const mvcc::WatchSink& sink) const {
  return sink.behind == 0 ? revision_ : 0;
}

void WatchHub::Link(Cursor& cursor) {
  HubWatcher& watcher = Of(cursor);
  if (watcher.state == State::kLive) {
    watcher.scans_left = HistoryPlanner::kScansNearHead;  // should it fall behind
    AddToList(watcher.group->live, watcher);
  } else if (watcher.state == State::kBehind && watcher.unproven) {
    AddToList(unproven_, watcher);
  } else if (watcher.state == State::kBehind) {
    may_scan_ = true;
    planner_.Add(watcher);
  }
}

void WatchHub::Unlink(Cursor& cursor) {
  HubWatcher& watcher = Of(cursor);
  if (watcher.state == State::kPrepared) {
    RemoveFromList(watcher.refused ? refused_ : prepared_, watcher);
  } else if (watcher.state == State::kLive) {
    RemoveFromList(watcher.group->live, watcher);
  } else if (watcher.state == State::kBehind && watcher.unproven) {
    RemoveFromList(unproven_, watcher);
  } else if (watcher.state == State::kBehind) {
    planner_.Remove(watcher);
  }
}

void WatchHub::Delete(Cursor& cursor) {
  WatchGroup* const group = Of(cursor).group;
  delete &Of(cursor);
  --watcher_count_;
  charge_.Remove(kHubWatcherBytes);
  --group->users;
  if (group->idle()) index_.Remove(group);
}

}  // namespace coppice::replica
