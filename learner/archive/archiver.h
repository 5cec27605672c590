#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "common/node/store_tier.h"
#include "learner/archive/base_schedule.h"
#include "learner/archive/base_writer.h"
#include "learner/archive/options.h"
#include "learner/archive/recorder.h"
#include "learner/archive/shipper.h"
#include "learner/archive/time_confirmer.h"

namespace coppice::learner {

// Archiver writes what a learner applies to an archive (ADR 0064). It begins and ends chains, and
// starts bases and retention. It never makes the learner wait: if it cannot keep up, it ends the
// chain. Thread: built on main's, then the core loop's.
class Archiver {
 public:
  // Adds its metrics to `tier`, which outlives it. `name` is the learner's.
  Archiver(const ArchiveOptions& options, std::string name, node::StoreTier& tier,
           SegmentSpool spool);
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
  // After the tier is closed: spools the rest, so that the next process can continue the chain.
  void Finish();

 private:
  void AddGauges();
  void Resumed(Micros base_time);
  Recorder::Moment Now() const;
  void Tick();
  void Publish();
  bool MayBeginChain() const;
  void BeginChain();
  void EndForeignChain();
  void EndSkippedChain();
  void EndChain(const std::string& why);
  std::optional<Segment> EndSegment();
  void Seal();
  void CheckDisk();
  void BeginBaseOrPrune();
  void BaseEnded(const StatusOr<archive::Name>& base);
  void Prune();

  const ArchiveOptions options_;
  const std::string name_;
  node::StoreTier& tier_;
  io::Loop& loop_ = tier_.runtime().core();
  const std::shared_ptr<archive::Target> target_ = options_.open_target();
  metrics::Counter& errors_;
  metrics::Counter& gaps_;
  metrics::Counter& bases_;
  std::atomic<Time> restorable_as_of_;  // for the gauges
  std::atomic<std::uint64_t> spool_bytes_{0};

  std::optional<Recorder> recorder_;  // none during a gap
  bool unchecked_ = false;  // its chain is the earlier process's, and the target is not checked yet
  std::string gap_;         // why the last chain ended
  TimeConfirmer confirmer_{tier_};
  BaseSchedule schedule_{options_.base_interval};
  int snapshots_without_space_ = 0;  // at the last tick
  bool prunes_ = false;              // retention is to run
  Time next_seal_ = 0;
  io::Loop::TimerId timer_ = 0;

  // A base must not delay the log, so each has its own uploader.
  Uploader log_uploader_{tier_.runtime(), target_, errors_};
  Uploader base_uploader_{tier_.runtime(), target_, errors_};
  Shipper shipper_;
  BaseWriter base_writer_;
};

}  // namespace coppice::learner
