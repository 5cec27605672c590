#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/mvcc/store.h"
#include "common/mvcc_types/watch_source.h"
#include "common/replica/watch/history_planner.h"
#include "common/replica/watch/quiet_proofs.h"
#include "common/replica/watch/watch_index.h"
#include "common/replica/watch/watcher_set.h"

namespace coppice::replica {

struct WatchHubOptions {
  std::size_t rows_max = 1000;         // of history in one step
  std::size_t resumed_max = 1000;      // of watchers whose sinks were full, in one step
  Revision cohort_revisions = 10'000;  // watchers this close together share a scan
  // Of events encoded between two calls of Continue. Whoever sets it calls that in every turn.
  std::size_t step_bytes = SIZE_MAX;
  std::size_t proof_work = SIZE_MAX;  // likewise, of QuietProofs
  mvcc::EventMemory memory{};
  const mvcc::WatchMemory* watch_memory = nullptr;  // outlives the hub; or null
  WatchIndex::OnRange on_range{};
  // Without it, a watcher that needs a compacted revision is canceled.
  QuietProofs::Prove last_change{};
  OnCompacted on_compacted{};
};

// The watch hub of one loop of a voter or learner: gives the applied revisions to the watchers
// whose range they touch, and brings those that are behind up from history.
//
// Pure: batches and read history in; calls to sinks and NeedHistory out. Thread: its loop.
//
// A watcher is behind (watcher_set.h) because it started in the past, its sink was full, or the hub
// skipped revisions. HistoryPlanner decides what is read for it.
//
// A watcher that needs a compacted revision skips to the compaction if its range has not changed
// (ADR 0071). Otherwise it is canceled, with `next` at a revision that may have changed it. If the
// step has no work left for that proof, the watcher stays behind, and no history is read for it.
//
// A revision may have hundreds of thousands of events: they are matched and encoded a step at a
// time, and delivered at once. Until then revision() is the one before, and later ones wait.
//
// A revision beyond the EventMemory's allowance needs its ticket. History waits for that. A new
// revision does not: its watchers fall behind, and the others go on.
//
// Invariant: between calls, a live watcher has been given all events in [start, revision()]; one
// that is behind, all in [start, next), and next <= revision().
class WatchHub final : public mvcc::WatchSource, private WatcherSet::Owner {
 public:
  WatchHub(const WatchHubOptions& options, Revision revision, Revision compact_revision);
  ~WatchHub() override;

  // --- Inputs.
  // A revision was applied. One that is known is ignored; a skipped one puts the watchers behind.
  // `more`: another one comes in the same turn.
  void OnBatch(const mvcc::EventBatchPtr& batch, bool more = false);
  // What the loop's view says. Every turn, after its batches: tells of compactions, and of
  // revisions that came without a batch (there were no watchers, a snapshot was installed).
  void OnView(Revision revision, Revision compact_revision);
  void OnHistory(const History& history);
  // Goes on with what takes more than one step; true if there is still more.
  bool Continue();
  // It waits for memory or for another loop: call Continue and PollHistory again soon.
  bool paused() const { return ticket_.waits(); }
  // Watchers wait for proofs: call Continue in the next turn, whatever it has returned.
  bool proving() const { return !unproven_.empty(); }
  // Whether the next revision matters even if it touches no watched range.
  bool AwaitsRevision() const { return !refused_.empty() || progress_asked_at_ == revision_; }
  // About once a second: history that could not be read is asked for again.
  void Tick() { scan_failed_ = false; }

  // --- Effects. Ask after inputs, until it gives nothing.
  std::optional<NeedHistory> PollHistory();

  // --- WatchSource
  mvcc::Watcher* Prepare(const mvcc::WatchSpec& spec, mvcc::WatchSink& sink) override;
  bool TryOpen(mvcc::Watcher& watcher) override;
  void Close(mvcc::Watcher& watcher) override;
  void Drained(mvcc::WatchSink& sink) override;
  const mvcc::KeyRange& RangeOf(const mvcc::Watcher& watcher) const override {
    return static_cast<const HubWatcher&>(watcher).group->entry->range;
  }
  Revision Complete(const mvcc::Watcher& watcher) const override;
  Revision CompleteAll(const mvcc::WatchSink& sink) const override;
  using WatchSource::AskProgress;
  void AskProgress(mvcc::WatchSink& /*sink*/, Revision /*least*/) override {
    progress_asked_at_ = revision_;
  }
  bool MoreFollows() const override { return more_follows_; }
  Revision revision() const override { return revision_; }

  const mvcc::EventMemory& memory() const { return options_.memory; }
  const mvcc::WatchMemory* watch_memory() const { return options_.watch_memory; }
  Revision compact_revision() const { return compact_; }
  std::size_t watchers() const { return watcher_count_; }
  std::size_t behind() const { return planner_.size() + unproven_.size() + watchers_.waiting(); }
  // Watchers that have become live again so far.
  std::uint64_t caught_up() const { return caught_up_; }
  // The revision for which watchers were last canceled with kWatchTooLarge.
  Revision oversized() const { return oversized_; }
  std::size_t ranges() const { return index_.ranges(); }
  // Events encoded so far: each once for all who get the same ones of its revision.
  std::uint64_t encoded() const { return fresh_.encoded.encoded() + past_.encoded.encoded(); }

 private:
  // Batches on their way to watchers.
  struct Matching {
    bool history = false;  // to those behind
    std::deque<mvcc::EventBatchPtr> batches{};
    std::deque<WatchGroup*> targets{};   // the only group that each batch is for; none: any group
    std::size_t event = 0;               // of the first batch: the next to be matched
    std::vector<WatchGroup*> touched{};  // by the first batch
    SharedEvents encoded;
    bool large = false;  // the first batch has the ticket, or waits for it
  };

  bool Match(Matching& matching, bool more = false);
  bool SkipCompacted(HubWatcher& watcher);
  void SetUnproven(HubWatcher& watcher, bool unproven);
  void ScanFailed(mvcc::Error error);
  void MatchHistory();
  void DeliverTouched(Matching& matching);
  bool MayEncode(Matching& matching);
  void ReleaseTicket();
  void OnCut(WatchGroup& group, const Matching& matching, const SharedEvents::Encoded& events);
  void Abandon(Matching& matching);
  void Skip(Revision last);
  std::size_t AddToGroups(const mvcc::Event& event, Revision revision, Matching& matching);
  void WakePrepared();
  void Link(Cursor& cursor) override;
  void Unlink(Cursor& cursor) override;
  void Delete(Cursor& cursor) override;

  const WatchHubOptions options_;
  Revision revision_;
  Revision compact_;
  Revision progress_asked_at_ = -1;  // a sink that still waits asks again at each revision
  WatchIndex index_{options_.on_range, options_.watch_memory};
  mvcc::WatchMemory::Charge charge_{options_.watch_memory};  // of the watchers
  WatcherSet watchers_{*this, options_.on_compacted};
  // Holds those behind whose sinks take events, or did when last looked at.
  HistoryPlanner planner_{index_, watchers_, options_.rows_max, options_.cohort_revisions};
  QuietProofs proofs_{options_.last_change, options_.proof_work};
  std::vector<HubWatcher*> unproven_;  // behind, and not in the planner
  std::size_t proof_turn_ = 0;         // in unproven_
  std::vector<HubWatcher*> prepared_;
  std::vector<HubWatcher*> refused_;  // prepared too: to be told when it is worth another try
  Matching fresh_{.encoded = SharedEvents(memory().limits().revision)};  // above revision_
  Matching past_{.history = true, .encoded = SharedEvents(memory().limits().revision)};
  mvcc::EventMemory::Ticket ticket_{options_.memory};
  NeedHistory need_;                          // the read that is out
  bool read_again_ = false;                   // once the ticket is granted
  bool lookup_only_ = false;                  // for the next lookups
  bool answered_ = false;                     // past_ has the answer to the read that is out
  std::size_t step_left_;                     // bytes
  std::vector<SharedEvents::Place> getting_;  // in AddToGroups
  std::size_t watcher_count_ = 0;
  std::uint64_t caught_up_ = 0;
  Revision oversized_ = 0;
  bool more_follows_ = false;
  bool scan_out_ = false;     // until its answer is delivered
  bool may_scan_ = false;     // something changed since PollHistory found nothing to read
  bool scan_failed_ = false;  // since the last Tick: the disk cannot be read
};

}  // namespace coppice::replica
