#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/io/timer.h"
#include "common/node/store_tier.h"
#include "common/ui/figures.h"
#include "learner/archive/auditor.h"
#include "learner/archive/base_schedule.h"
#include "learner/archive/base_writer.h"
#include "learner/archive/log_fetcher.h"
#include "learner/archive/options.h"
#include "learner/archive/recorder.h"
#include "learner/archive/shipper.h"
#include "learner/archive/time_confirmer.h"

namespace coppice::learner {

// Archiver writes what a learner applies to an archive (ADR 0064). It begins and ends chains, and
// starts bases and retention, and reports the last moment that can be restored. It never makes the
// learner wait: if it cannot keep up, it ends the chain. Thread: built on main's, then the core
// loop's.
class Archiver {
 public:
  // Adds its metrics to `tier`, which outlives it. `name` is the learner's. Once a base has
  // shown that the store is corrupt, `on_corrupt_store` is called about once a second.
  Archiver(const ArchiveOptions& options, std::string name, node::StoreTier& tier,
           SegmentSpool spool, std::function<void()> on_corrupt_store);
  ~Archiver();
  Archiver(const Archiver&) = delete;
  Archiver& operator=(const Archiver&) = delete;

  // Reads the spool. Before the loops run.
  Status Recover();
  // After the tier has started.
  void Start();
  void Applied(std::span<const EntryPtr> entries, const mvcc::ApplyOutput& out);
  // Deletes a backlog in the spool, and releases a base's files. Returns whether there was any.
  bool ReleaseDiskSpace();
  // After the tier is closed: spools the rest, so that the next process can continue the chain,
  // and uploads it within ArchiveOptions::stop_wait.
  void Finish();

 private:
  void AddGauges();
  ui::ArchiveFigures Figures() const;  // any thread
  void Resumed(const Shipper::Resumption& found);
  void FetchUnspooled();
  void Fetched(StatusOr<std::vector<EntryPtr>> entries);
  void Shipped(const archive::Name& segment);
  Recorder::Moment Now() const;
  void Tick();
  void Publish();
  bool MayBeginChain() const;
  void BeginChain();
  void EndForeignChain();
  void EndSkippedChain();
  void EndChain(const std::string& why);
  void RecordGap(const std::string& why);
  void ObjectsLost(const std::string& why);
  std::optional<Segment> EndSegment();
  void SealIfDue();
  void Seal();
  void Ship(Segment segment);
  void CheckDisk();
  void BeginBaseOrPrune();
  archive::Header BaseTaken();
  void BaseEnded(const StatusOr<archive::Name>& base);
  void Prune();

  const ArchiveOptions options_;
  const std::string name_;
  node::StoreTier& tier_;
  const std::function<void()> on_corrupt_store_;
  io::Loop& loop_ = tier_.runtime().core();
  const std::shared_ptr<archive::Target> target_ = options_.open_target();
  metrics::Counter& errors_;
  metrics::Counter& gaps_;
  metrics::Counter& bases_;
  const Time started_ = tier_.runtime().host().clock().Now();
  // These three are for the gauges and the status page.
  std::atomic<Time> restorable_as_of_{started_};
  std::atomic<bool> in_gap_{false};
  std::atomic<std::uint64_t> spool_bytes_{0};

  std::optional<Recorder> recorder_;  // none during a gap
  bool unchecked_ = false;  // its chain is the earlier process's, and the target is not checked yet
  std::string gap_;         // why the last chain ended, or needed a new base
  std::optional<LogFetcher> fetcher_;  // while the recorder lacks entries that it has skipped
  TimeConfirmer confirmer_{tier_};
  BaseSchedule schedule_{options_.base_interval};
  int snapshots_without_space_ = 0;  // at the last tick
  bool store_corrupt_ = false;
  Time next_prune_ = kNever;
  Backoff prune_backoff_{kSecond, 3600 * kSecond};
  Time next_prune_log_ = 0;
  Time sealed_at_ = 0;
  Time next_seal_ = 0;
  io::Timer timer_{loop_};

  // A base must not delay the log, so each has its own uploader.
  Uploader log_uploader_{tier_.runtime(), target_, errors_};
  Uploader base_uploader_{tier_.runtime(), target_, errors_};
  Shipper shipper_;
  BaseWriter base_writer_;
  Auditor auditor_;
};

}  // namespace coppice::learner
