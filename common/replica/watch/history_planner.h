#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc/store.h"
#include "common/replica/watch/watch_index.h"

namespace coppice::replica {

// An effect: the driver reads history and gives it to OnHistory, now or later. At most one is out.
struct NeedHistory {
  Revision from = 0;
  Revision to = 0;
  std::size_t rows_max = 0;
  bool with_prev = false;
  // If there are any, only these ranges are wanted. A scan from `from` answers them too.
  std::vector<mvcc::RangeHistoryOp> lookups{};
  bool lookup_only = false;  // a scan had no room for their events, and is no answer
  std::size_t step_bytes = SIZE_MAX;
  // Of one revision. 0: the hub has no ticket, and a revision beyond `step_bytes` ends the read.
  std::size_t revision_bytes = 0;
};

// Its answer, from either a scan or lookups.
struct History {
  mvcc::Error error = mvcc::Error::kNone;  // of the scan or of the first lookup
  // A scan: every revision of [from, next) that changed anything, whole.
  Revision next = 0;
  std::vector<mvcc::EventBatchPtr> batches{};
  // One for each of the first lookups. The others are asked for again.
  std::vector<mvcc::RangeHistory> lookups{};
  bool needs_ticket = false;  // nothing was read: the hub asks again with `revision_bytes`
};

// HistoryPlanner decides what a hub reads next for its watchers that are behind.
//
// A *lookup* finds one range's events through the store's index. It costs the same however long the
// history is and whenever the watcher arrives, so a watcher that starts in the past begins with
// one. A *scan* reads all rows in order, which is cheaper per row, and serves a cohort of watchers
// whose revisions are close. When lookups show that scanning would cost less, their watchers join a
// limited number of scans and are then looked up again. The rows read thus stay proportional to the
// events delivered.
//
// Lookups and scans take turns, and so do the groups that are looked up, and the oldest and the
// newest cohort. A watcher that is far behind therefore does not hold up one that is nearly there.
//
// Pure. Thread: the hub's. Owns no watcher. Invariant: each of its watchers is in its group's
// `behind`, and either has scans left and is in `scanners_`, or its group is in `queue_`.
class HistoryPlanner {
 public:
  // For a watcher that has just been live or nearly so: the ring has what it lacks.
  static constexpr std::uint8_t kScansNearHead = 4;
  // Visiting so many keys in the index costs about as much as scanning one row.
  static constexpr std::size_t kKeysPerRow = 16;

  // It parks the watchers whose sinks are full, and the set's owner must then Remove them.
  HistoryPlanner(WatchIndex& index, WatcherSet& watchers, std::size_t rows_max,
                 Revision cohort_revisions)
      : index_(index),
        watchers_(watchers),
        rows_max_(rows_max),
        cohort_revisions_(cohort_revisions) {}

  void Add(HubWatcher& watcher);
  void Remove(HubWatcher& watcher);
  // The watcher's next read is a lookup.
  void StopScanning(HubWatcher& watcher);
  std::size_t size() const { return size_; }
  // The watcher scans because a lookup of its range gave up.
  static bool MustScan(const HubWatcher& watcher);

  // Begins a read up to `to`, and sets `replaying` in its watchers. It ends with Fail, or with
  // OnAnswer and Finish.
  std::optional<NeedHistory> Plan(Revision to);
  // The group of the read's lookup `i`. It stays in the index until the read ends.
  WatchGroup& group(std::size_t i) const { return *lookups_.at(i).group; }
  // Returns the watchers of the scan, or of the first lookup.
  std::vector<HubWatcher*> Fail();
  void OnAnswer(const History& history);
  // Everything below `revision` was delivered. Returns true, and ends the answer there, if it is a
  // scan's and the sinks of the watchers that it has reached are full.
  bool EndsBefore(Revision revision);
  // The answer was delivered. Returns the watchers that now have everything up to `revision`.
  std::vector<HubWatcher*> Finish(Revision revision);

 private:
  struct Lookup {
    WatchGroup* group = nullptr;
    Revision next = 0;  // of the answer; 0: it has none
    bool scan_instead = false;
  };

  void ParkFull();
  bool PlanScan(NeedHistory& need);
  bool PlanLookups(NeedHistory& need);
  void PlanLookup(WatchGroup& group, NeedHistory& need);
  std::optional<Revision> MarkCohort(const std::vector<HubWatcher*>& watchers, bool newest,
                                     Revision width) const;
  void FinishScan(Revision revision, std::vector<HubWatcher*>& done);
  void FinishLookup(const Lookup& lookup, Revision revision, std::vector<HubWatcher*>& done);
  void EndLookups();
  void ScanAll();
  void StartScanning(HubWatcher& watcher, std::uint8_t scans);
  void Enqueue(WatchGroup& group);
  void Dequeue(WatchGroup& group);

  WatchIndex& index_;
  WatcherSet& watchers_;
  const std::size_t rows_max_;
  const Revision cohort_revisions_;
  std::size_t size_ = 0;
  std::vector<HubWatcher*> scanners_;
  std::map<std::uint64_t, WatchGroup*> queue_;  // by lookup_turn
  std::uint64_t turns_ = 0;
  bool scan_next_ = false;   // or lookups, if both are wanted
  bool newest_next_ = true;  // which cohort the next scan is for

  // The read that is out.
  Revision to_ = 0;
  std::vector<Lookup> lookups_;  // none: it is a scan
  Revision next_ = 0;            // of a scan's answer
  std::size_t taker_ = 0;        // in `scanners_`: where EndsBefore goes on looking
  bool scan_is_cheaper_ = false;
};

}  // namespace coppice::replica
