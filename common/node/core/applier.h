#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <span>
#include <vector>

#include "common/base/entry.h"
#include "common/io/turns.h"
#include "common/load/delete_log.h"
#include "common/node/core/apply_stage.h"
#include "common/node/core/log.h"
#include "common/process/host.h"
#include "common/state/machine.h"

namespace coppice::node {

// Applier brings committed entries into the state, in their order. What the store cannot take now
// waits and is tried again: after milliseconds if the store stalls, twice a second if it cannot be
// written (a full disk). An entry of a kind that this release does not know stops it.
//
// ApplyStage's worker thread applies long commands (ADR 0015), and in a pipeline all large batches
// (ADR 0058). What waits is kept in memory up to a bound. The rest stays in the log, and is read
// back.
//
// Invariant: before a view has new rules, either they are flushed or the rules floor on disk covers
// their entry (docs/internals/adr/0040-rules-after-a-restart.md). The worker does both.
// Invariant: an entry that state::ChangesMoreThanKeys never shares the worker with another.
// Thread: the core loop's.
class Applier {
 public:
  struct Options : ApplyStage::Options {
    // Of committed entries in memory that the store has not taken, where the log can be read back.
    std::size_t waiting_bytes_max = 64U << 20;
    std::size_t client_bytes = 0;  // the memory budget, by which the leader admits results
    // A store that has stalled for so long is one that cannot be written.
    Micros stall_max = 1 * kSecond;
  };
  // Entries that the store has taken as one batch, and what came of them.
  struct Applied {
    std::vector<EntryPtr> entries;
    mvcc::ApplyOutput out;
    replica::RegistryChangesPtr registry;  // null: unchanged
  };

  // `turns` are those of whoever steps it. `upkeep` is ApplyStage's. Before the loops run.
  Applier(
      io::Turns& turns, process::Host& host, state::Machine& machine, const Options& options,
      std::function<void()> upkeep = [] {});

  // Once a turn: applies a slice of what had to wait. Here and below, what the store has taken is
  // appended to `applied`, and `log` is where the entries come from.
  void Resume(Time now, const Log& log, std::vector<Applied>& applied);
  // Takes `committed`, which follow what was given before, and applies a turn's worth of them,
  // unless something waits before them.
  void Apply(Time now, std::span<const EntryPtr> committed, const Log& log,
             std::vector<Applied>& applied);
  // The state is that after this entry now, from another node. Later entries that wait are kept.
  // Not while lent().
  void Restart(Index applied, Term term);
  // While held, it begins no batch, so that the worker gives the store back for a snapshot.
  void Hold(bool hold);
  void KeepMemoryLimit(bool keep) { keeps_memory_limit_ = keep; }  // as in mvcc::ApplyInput
  void set_waiting_bytes_max(std::size_t bytes) { options_.waiting_bytes_max = bytes; }
  void set_client_bytes(std::size_t bytes) { options_.client_bytes = bytes; }
  Time NextDeadline() const;
  // Ends the worker, and with it what it applies: the store's writing side is here again.
  void Stop() { stage_.Stop(); }
  // A ReadIndex round has shown that the rules are current, so no floor above them is needed.
  // Neither is the served mark of the previous process.
  void LowerFloor();
  // After Stop and a flush.
  void SaveFloor();

  Index applied() const { return applied_; }
  Term applied_term() const { return applied_term_; }
  Index given() const { return given_; }  // the last entry that it was given
  // The next start serves once its store has applied this entry.
  Index floor() const { return floor_; }
  // The last entry that the previous process may have served; 0: unknown.
  Index served_before() const { return served_before_; }
  // The worker has the store's writing side.
  bool lent() const { return stage_.busy(); }
  // Nothing can be applied for now. A stall alone, while it is short, is not that.
  bool stuck() const { return !stuck_reason_.ok(); }
  // It is stuck on an error, and does not merely wait for the store's background work.
  bool failing() const { return stuck() && !stalled_since_; }
  bool out_of_space() const { return stuck_reason_.code() == StatusCode::kResourceExhausted; }
  // All that was committed is applied.
  bool caught_up() const { return applied_ == given_; }
  // The same, but for what a full pipeline holds: under steady load it never empties.
  bool keeps_up() const;
  // The size of the committed entries that wait in the log alone, because the buffer is full. After
  // a snapshot it is an estimate.
  std::uint64_t overflow_bytes() const { return overflows() ? std::max(overflow_bytes_, 1UL) : 0; }
  // The time spent applying entries, on the loop or the worker. Thread: any.
  std::uint64_t busy_us() const { return stage_.busy_us(); }
  std::size_t waiting_bytes() const { return waiting_bytes_; }
  // The entries in memory after applied(). After Stop, the store may have some of them.
  std::vector<EntryPtr> Waiting() const;

 private:
  struct Batch {
    std::vector<EntryPtr> entries;
    std::size_t done = 0;  // of them
    std::size_t bytes = 0;
    std::span<const EntryPtr> left() const { return std::span(entries).subspan(done); }
  };

  bool overflows() const { return given_ > queued_; }
  bool waiting() const { return !batches_.empty() || overflows(); }
  std::size_t Fitting(std::span<const EntryPtr> entries, const Log& log) const;
  void Queue(std::span<const EntryPtr> entries);
  bool ReadBack(Time now, const Log& log);
  bool TryFirst(Time now, const Log& log, std::vector<Applied>& applied);
  bool TakeResults(Time now, std::vector<Applied>& applied);
  bool StartsPipeline(const Batch& batch) const;
  void FillPipeline(const Log& log);
  mvcc::ApplyInput InputOf(std::span<const EntryPtr> entries, const Log& log) const;
  const Entry& LastRulesChange() const;
  bool ApplyRulesBeside(mvcc::ApplyInput input, const Log& log);
  void HandOver(const ApplyStage::Slice& slice);
  bool Took(Time now, const Status& status, state::Machine::Output& out,
            std::vector<Applied>& applied);
  void LogLargeDelete(Time now, const mvcc::EventBatch& batch);
  void CannotApply(Time now, Index index, const Status& status);

  io::Turns& turns_;
  process::Host& host_;
  state::Machine& machine_;
  Options options_;
  const Index served_before_ =
      options_.mark == nullptr ? Index(0) : options_.mark->recovered().index;
  Index applied_;
  Term applied_term_;
  // What waits: in memory, then, above queued_ and up to given_, in the log.
  std::deque<Batch> batches_;
  std::size_t waiting_bytes_ = 0;
  std::uint64_t overflow_bytes_ = 0;
  bool held_ = false;
  Index queued_;
  Index given_;
  Index floor_;        // the one on disk is no lower, or void
  Index unflushable_;  // the last change to the rules whose flush was given up
  Time retry_at_ = 0;  // of the first one
  std::optional<Time> stalled_since_;
  Status stuck_reason_;
  load::DeleteLog delete_log_;
  bool keeps_memory_limit_ = false;
  std::size_t turn_entries_ = 0;  // applied on the loop in this turn
  Index handed_;                  // while lent(): the last entry that the stage was given
  bool may_follow_ = false;       // and whether later ones may join it there
  enum class Lowering : std::uint8_t { kNotAsked, kAwaitsStore, kDone };
  Lowering lowering_ = Lowering::kNotAsked;  // by LowerFloor
  ApplyStage stage_;                         // dies before the entries that it works on
};

}  // namespace coppice::node
