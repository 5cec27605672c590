#include "common/replica/watch/history_planner.h"

#include <algorithm>
#include <utility>

namespace coppice::replica {
namespace {

constexpr std::size_t kLookupsMax = 256;     // in one read
constexpr std::uint64_t kLookupRowCost = 4;  // in rows of a scan
// Scans between two lookups of a watcher for which they are cheaper: enough that the lookups add
// little, and few enough that a burst of events does not commit it to the whole history.
constexpr std::uint8_t kScansIfCheaper = 32;
constexpr std::uint8_t kScansInstead = 255;
// Planning a scan visits every watcher that scans, so scans grow with their number.
constexpr std::size_t kScannersPerRow = 4;
constexpr auto kScanPosition = &HubWatcher::scan_position;

// In rows of a scan, which are assumed to be as large as those found.
std::uint64_t LookupCost(const mvcc::RangeHistory& found) {
  constexpr std::size_t kBytesPerRow = 1024;  // cost as much to scan as a small row
  std::size_t bytes = 0;
  for (const mvcc::EventBatchPtr& batch : found.batches) bytes += batch->bytes;
  const std::size_t row_weight = 1 + bytes / std::max<std::size_t>(found.rows, 1) / kBytesPerRow;
  return found.rows * kLookupRowCost + found.keys / HistoryPlanner::kKeysPerRow / row_weight;
}

}  // namespace

void HistoryPlanner::Add(HubWatcher& watcher) {
  ++size_;
  AddToList(watcher.group->behind, watcher);
  if (watcher.scans_left != 0) return AddToList<kScanPosition>(scanners_, watcher);
  Enqueue(*watcher.group);
}

void HistoryPlanner::Remove(HubWatcher& watcher) {
  --size_;
  RemoveFromList(watcher.group->behind, watcher);
  if (watcher.scans_left != 0) RemoveFromList<kScanPosition>(scanners_, watcher);
  if (watcher.group->behind.empty()) Dequeue(*watcher.group);
}

void HistoryPlanner::StopScanning(HubWatcher& watcher) {
  if (std::exchange(watcher.scans_left, 0) != 0) RemoveFromList<kScanPosition>(scanners_, watcher);
  Enqueue(*watcher.group);
}

bool HistoryPlanner::MustScan(const HubWatcher& watcher) {
  return watcher.scans_left > kScansIfCheaper;
}

void HistoryPlanner::ParkFull() {
  for (std::size_t i = scanners_.size(); i-- > 0;) {
    if (!scanners_[i]->sink->writable) watchers_.Park(*scanners_[i]);
  }
}

std::optional<NeedHistory> HistoryPlanner::Plan(Revision to) {
  to_ = to;
  NeedHistory need{.from = to, .to = to, .rows_max = rows_max_};
  const bool planned =
      scan_next_ ? PlanScan(need) || PlanLookups(need) : PlanLookups(need) || PlanScan(need);
  if (!planned) return std::nullopt;
  scan_next_ = !lookups_.empty();
  return need;
}

bool HistoryPlanner::PlanScan(NeedHistory& need) {
  ParkFull();
  const std::optional<Revision> from = MarkCohort(scanners_, newest_next_, cohort_revisions_);
  if (!from.has_value()) return false;
  newest_next_ = !newest_next_;
  need.from = *from;
  need.rows_max = std::max(rows_max_, scanners_.size() / kScannersPerRow);
  need.with_prev = std::any_of(scanners_.begin(), scanners_.end(), [](const HubWatcher* watcher) {
    return watcher->replaying && watcher->group->prev_kv;
  });
  return true;
}

bool HistoryPlanner::PlanLookups(NeedHistory& need) {
  for (auto it = queue_.begin(); it != queue_.end() && lookups_.size() < kLookupsMax;) {
    WatchGroup& group = *(it++)->second;  // it may leave the queue
    PlanLookup(group, need);
  }
  return !lookups_.empty();
}

void HistoryPlanner::PlanLookup(WatchGroup& group, NeedHistory& need) {
  std::vector<HubWatcher*> wanting;
  for (std::size_t i = group.behind.size(); i-- > 0;) {
    HubWatcher& watcher = *group.behind[i];
    if (watcher.scans_left != 0) continue;
    if (watcher.sink->writable) {
      wanting.push_back(&watcher);
    } else {
      watchers_.Park(watcher);
    }
  }
  const std::optional<Revision> from = MarkCohort(wanting, group.newest_next, to_);
  if (!from.has_value()) return Dequeue(group);
  ++group.users;
  lookups_.push_back({.group = &group});
  need.lookups.push_back({.range = group.entry->range, .from = *from, .with_prev = group.prev_kv});
  need.from = std::min(need.from, *from);
  need.with_prev = need.with_prev || group.prev_kv;
}

// Returns where the oldest or the newest cohort begins, and sets `replaying` in the watchers from
// there to `width` revisions later.
std::optional<Revision> HistoryPlanner::MarkCohort(const std::vector<HubWatcher*>& watchers,
                                                   bool newest, Revision width) const {
  if (watchers.empty()) return std::nullopt;
  Revision lowest = 0;
  if (newest) {
    for (const HubWatcher* watcher : watchers) {
      lowest = std::max(lowest, watcher->next - cohort_revisions_);
    }
  }
  Revision from = INT64_MAX;
  for (const HubWatcher* watcher : watchers) {
    if (watcher->next >= lowest) from = std::min(from, watcher->next);
  }
  for (HubWatcher* watcher : watchers) {
    watcher->replaying = watcher->next >= from && watcher->next - from <= width;
  }
  return from;
}

std::vector<HubWatcher*> HistoryPlanner::Fail() {
  std::vector<HubWatcher*> concerned;
  const auto release = [&concerned](const std::vector<HubWatcher*>& watchers, bool concerns) {
    for (HubWatcher* watcher : watchers) {
      if (std::exchange(watcher->replaying, false) && concerns) concerned.push_back(watcher);
    }
  };
  if (lookups_.empty()) release(scanners_, true);
  for (std::size_t i = 0; i < lookups_.size(); ++i) {
    WatchGroup& group = *lookups_[i].group;
    release(group.behind, i == 0);
    if (i != 0 || group.behind.empty()) continue;
    Dequeue(group);  // the others go first
    Enqueue(group);
  }
  EndLookups();
  return concerned;
}

void HistoryPlanner::OnAnswer(const History& history) {
  next_ = history.next;
  taker_ = 0;
  std::uint64_t lookup_cost = 0;
  std::uint64_t scan_cost = 0;
  for (std::size_t i = 0; i < history.lookups.size(); ++i) {
    const mvcc::RangeHistory& found = history.lookups[i];
    lookups_.at(i).next = found.next;
    lookups_[i].scan_instead = found.scan_instead;
    lookup_cost += LookupCost(found);
    scan_cost += found.scan_rows;
  }
  // These lookups are a sample of the queue, and one scan would serve all of it.
  scan_is_cheaper_ = lookup_cost * queue_.size() > scan_cost;
  if (!history.lookups.empty()) return;
  for (Lookup& lookup : lookups_) lookup.next = history.next;
}

// It visits each watcher once in a scan. If that misses one, the scan only ends too early.
bool HistoryPlanner::EndsBefore(Revision revision) {
  if (!lookups_.empty()) return false;
  for (; taker_ < scanners_.size(); ++taker_) {
    HubWatcher& watcher = *scanners_[taker_];
    if (!watcher.replaying || watcher.next > revision) continue;
    if (watcher.sink->writable) return false;
    watcher.next = revision;
    watcher.replaying = false;
  }
  next_ = revision;
  return true;
}

std::vector<HubWatcher*> HistoryPlanner::Finish(Revision revision) {
  std::vector<HubWatcher*> done;
  if (lookups_.empty()) FinishScan(revision, done);
  for (const Lookup& lookup : lookups_) FinishLookup(lookup, revision, done);
  EndLookups();
  if (scan_is_cheaper_) ScanAll();
  return done;
}

void HistoryPlanner::FinishScan(Revision revision, std::vector<HubWatcher*>& done) {
  for (std::size_t i = scanners_.size(); i-- > 0;) {
    HubWatcher& watcher = *scanners_[i];
    if (!std::exchange(watcher.replaying, false) || watcher.next >= next_) continue;
    watcher.next = next_;
    if (watcher.next > revision) {
      done.push_back(&watcher);
    } else if (--watcher.scans_left == 0) {
      RemoveFromList<kScanPosition>(scanners_, watcher);
      Enqueue(*watcher.group);
    }
  }
}

void HistoryPlanner::FinishLookup(const Lookup& lookup, Revision revision,
                                  std::vector<HubWatcher*>& done) {
  WatchGroup& group = *lookup.group;
  for (HubWatcher* watcher : group.behind) {
    if (!std::exchange(watcher->replaying, false) || lookup.next == 0) continue;
    watcher->next = std::max(watcher->next, lookup.next);
    if (watcher->next > revision) {
      done.push_back(watcher);
    } else if (lookup.scan_instead) {
      StartScanning(*watcher, kScansInstead);
    } else if (watcher->next > to_ || next_ != 0) {
      // Under steady writes a lookup on another thread always ends a little behind.
      StartScanning(*watcher, kScansNearHead);
    }
  }
  if (lookup.next == 0 || group.behind.empty()) return;
  group.newest_next = !group.newest_next;
  Dequeue(group);
  Enqueue(group);
}

void HistoryPlanner::EndLookups() {
  for (const Lookup& lookup : std::exchange(lookups_, {})) {
    --lookup.group->users;
    if (lookup.group->idle()) index_.Remove(lookup.group);
  }
}

void HistoryPlanner::ScanAll() {
  for (const auto& [turn, group] : std::exchange(queue_, {})) {
    group->lookup_turn = 0;
    for (HubWatcher* watcher : group->behind) {
      if (watcher->scans_left == 0) StartScanning(*watcher, kScansIfCheaper);
    }
  }
}

void HistoryPlanner::StartScanning(HubWatcher& watcher, std::uint8_t scans) {
  watcher.scans_left = scans;
  AddToList<kScanPosition>(scanners_, watcher);
}

void HistoryPlanner::Enqueue(WatchGroup& group) {
  if (group.lookup_turn != 0) return;
  group.lookup_turn = ++turns_;
  queue_.emplace_hint(queue_.end(), group.lookup_turn, &group);
}

void HistoryPlanner::Dequeue(WatchGroup& group) {
  queue_.erase(std::exchange(group.lookup_turn, 0));
}

}  // namespace coppice::replica
