#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/metrics.h"
#include "common/io/turns.h"
#include "common/process/data_dir/rules_floor.h"
#include "common/process/data_dir/served_mark.h"
#include "common/process/host.h"
#include "common/state/machine.h"

namespace coppice::node {

struct NodeTracing;

// ApplyStage applies slices of committed entries, on the core loop or on the "apply" worker thread.
// In a pipeline, that thread hands its rows on to the "engine" worker (ADR 0058). Applier decides
// what is applied when and where.
//
// Invariant: the served mark covers an entry before any view has it (ADR 0054), and before the
// rules floor does, so that a restarted voter reaches the floor without a quorum.
// Thread: the core loop's. While busy(), the worker has the store's writer role and the mark.
class ApplyStage {
 public:
  struct Options {
    // Keys that a command may walk over on the loop; one that needs more is applied by the worker,
    // as is one that needs values which are not in memory.
    std::uint64_t keys_max = 1000;
    // Batches from this many entries on go to the worker. 0: there is no pipeline.
    std::size_t pipeline_entries = 0;
    NodeTracing* tracing = nullptr;
    process::RulesFloor* floor = nullptr;  // outlives the stage; null in tests without a disk
    process::ServedMark* mark = nullptr;   // likewise
  };
  struct Slice {
    mvcc::ApplyInput input;  // its entries stay in place until their results are taken
    bool is_long = false;    // its first command is known to be long, or to need the disk
    process::ServedMark::Position floor{};  // the rules floor to save first; index 0: none
  };
  // The outcome of one batch of the store. A slice may take several.
  struct Result {
    Status status;
    state::Machine::Output out;
    Index floor;  // that was saved
    bool flush_rules = false;
  };

  // The worker calls `upkeep` after each batch, in the writer role. `turns` get a turn for each
  // result.
  ApplyStage(io::Turns& turns, process::Host& host, state::Machine& machine, const Options& options,
             std::function<void()> upkeep);

  // Applies the short commands at the front of `input`. Only in the writer role.
  Result ApplyShort(mvcc::ApplyInput input);
  // Queues a slice that follows the previous one. After a failure, the worker skips all slices
  // until the stage has been idle.
  void HandOver(const Slice& slice);
  // Has the worker skip the rest after its current batch, as after a failure.
  void Halt() { halted_ = true; }
  std::vector<Result> TakeResults() { return std::exchange(results_, {}); }  // in log order
  // The worker runs its jobs in order, so this cannot undo a higher floor that is saved later.
  void RefreshFloor(Index floor);
  // Waits for the batch that is being applied, and drops the rest.
  void Stop();

  std::size_t slices() const { return slices_; }  // handed over and not finished
  bool busy() const { return slices_ > 0 || !results_.empty(); }
  // The time spent applying entries, on the loop or the worker. Thread: any.
  std::uint64_t busy_us() const { return busy_us_.value(); }

 private:
  struct Job;

  void Schedule(const std::shared_ptr<Job>& job);
  void Work(Job& job);
  Result ApplyLong(const mvcc::ApplyInput& input, process::ServedMark::Position floor);
  void RaiseMark(process::ServedMark::Position position);
  Result Write(const mvcc::ApplyInput& input);

  io::Turns& turns_;
  const Clock& clock_;
  state::Machine& machine_;
  const Options options_;
  const std::function<void()> upkeep_;
  metrics::Counter busy_us_;             // written in the writer role
  process::ServedMark::Position floor_;  // the last that was to be saved; likewise

  // The core loop's.
  std::size_t slices_ = 0;
  std::vector<Result> results_;

  // The worker's while busy().
  std::deque<Slice> queue_;
  std::atomic<bool> halted_ = false;  // the core loop may set it too

  // They die before what they use.
  std::unique_ptr<process::Host::Worker> engine_worker_;  // null without a pipeline
  std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::node
