#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/budget.h"
#include "common/base/entry.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/time.h"
#include "common/mvcc/effort.h"
#include "common/mvcc/kv_engine.h"
#include "common/mvcc/memory_use.h"
#include "common/mvcc/record.h"
#include "common/mvcc/snapshots.h"
#include "common/mvcc/upkeep.h"
#include "common/mvcc_types/ops.h"

namespace coppice::auth {
struct Rules;
}

namespace coppice::mvcc {

struct Event {
  RecordPtr record;  // what the key became; a tombstone for a delete
  RecordPtr prev;    // what it was; null if it did not exist
};

// All that one revision changed, in sub-revision order. Shared by all loops that have watchers.
struct EventBatch {
  Revision revision = 0;
  std::vector<Event> events;
  std::size_t bytes = 0;      // roughly, for budgets
  bool lacks_values = false;  // some `prev` is a head (record.h): Store::LoadPredecessors
};
using EventBatchPtr = std::shared_ptr<const EventBatch>;

// HistoryLimit bounds the memory of one read of history, in bytes.
struct HistoryLimit {
  std::size_t step = 4U << 20;      // the read ends with the revision that passes this
  std::size_t revision = SIZE_MAX;  // beyond this, a revision's predecessors lack their values
  // If set, a revision beyond `revision` sets it and may be incomplete: discard the result.
  bool* exceeded = nullptr;
};

// The question and the answer of Store::LookUpHistory.
struct RangeHistoryOp {
  KeyRange range{};
  Revision from = 0;
  bool with_prev = false;
};
struct RangeHistory {
  Revision next = 0;                     // `batches` has the range's events in [from, next)
  std::vector<EventBatchPtr> batches{};  // each with only those events
  bool scan_instead = false;             // nothing was read: too many keys changed
  std::size_t keys = 0;                  // visited in the index
  std::size_t rows = 0;                  // read
  std::uint64_t scan_rows = 0;           // an estimate of what ScanHistory would have read instead
};

// What a read is admitted by and served from: one consistent state. Immutable. Valid on a loop
// until the loop's next quiescence (Store::Quiesce), or longer through Store::Pin.
struct ReadView {
  Revision revision = 1;
  Index applied;
  Term term;                      // the highest this node has seen in applied entries
  Revision compact_revision = 0;  // reads at a revision below it are refused; 0: never compacted
  std::shared_ptr<const auth::Rules> rules;  // who may read this state
  AttachmentPtr attachment;                  // nothing may be read unless IsReadable
  Time fresh_as_of = 0;            // local clock; 0 = never confirmed since the process started
  const void* root = nullptr;      // of the index; opaque
  const void* leases = nullptr;    // for leases.h; opaque
  const KvEngine* rows = nullptr;  // where its superseded records are
  bool all_values = true;          // its newest ones are in memory
};

// A kept view keeps all that later batches replace: hold it for a moment. Any thread may drop it.
using ViewPtr = std::shared_ptr<const ReadView>;

// What a Range has to do, by the index's sums.
struct RangeCost {
  std::int64_t keys = 0;  // that it looks at, those that were deleted aside
  std::size_t bytes = 0;  // of the answer, at most
  bool plain = false;     // the newest keys in their order: a cursor begins at once
};

// RangeCursor produces the answer to a range in steps, so that a large one holds neither a loop nor
// memory. It keeps its view until LetGo. Thread: any, one at a time.
class RangeCursor {
 public:
  virtual ~RangeCursor() = default;
  // Known before the first step:
  virtual Error error() const = 0;
  virtual std::int64_t count() const = 0;
  virtual bool more() const = 0;
  virtual std::size_t bytes() const = 0;  // of all kvs, framed as in RangeResult
  virtual Revision revision() const = 0;  // of the view: the header's
  // Appends about `budget` more bytes of kvs, or fewer where it passes many keys without finding
  // any that belongs to the answer; false once there are none left, or if error() says why the rest
  // cannot be had: its revision was compacted after LetGo.
  virtual bool Next(std::size_t budget, std::string& out) = 0;
  // Gives the view back, so that a slow reader keeps nothing in memory. Later steps look up the
  // same revision in the newest view, and may read the disk.
  virtual void LetGo() = 0;
};

struct HashOp {
  Revision revision = 0;  // through which; 0: the newest
  // As if the store were compacted there, if it is not that far yet. A hash is comparable with
  // those of the same two revisions.
  Revision compacted = 0;
  // If a recent compaction was at `revision`: the hash as of just before that compaction.
  bool remembered = false;
  // If no key exists at that compaction, etcd remembers another hash than it gave before it. This
  // asks for that one, which a replica that has not compacted yet cannot confirm.
  bool as_etcd = false;
};
struct HistoryHash {
  std::uint32_t hash = 0;
  Revision revision = 0;
  Revision compact_revision = 0;  // 0: never compacted
  Revision newest = 0;            // of the store
};

struct MetaWrite {
  std::string key;
  std::string value;  // empty: delete
};

// ApplyInput says what to apply, and how much of it at once. None of the bounds decides what the
// entries do, only when, and what is returned: so replicas may differ in them.
struct ApplyInput {
  std::span<const EntryPtr> entries{};  // committed, contiguous with what was applied before
  // What the caller derived from the last entry, of a kind that the store does not know (registry,
  // configuration), under the caller's prefixes.
  std::span<const MetaWrite> meta{};
  // Somebody waits for the results of the commands from one of these entries to the other. What
  // other commands would return is neither read nor copied.
  Index wanted_first{0};
  Index wanted_last{UINT64_MAX};
  std::size_t result_bytes_max = SIZE_MAX;  // of all results; one that passes it is dropped
  std::uint64_t keys_max = UINT64_MAX;      // that its commands walk over
  bool may_wait = true;  // for the disk, to read an evicted value or to write a large delete
  std::size_t rows_max = SIZE_MAX;  // that it writes; a row counts again for each 2 KiB
  // If the entry changes the rules, KvEngine::TryFlush must succeed before the view is published.
  // Only for a single entry, which can be written again after a failed flush.
  bool flush_rules = false;
  // For voters: a command that does not fit in memory fails, with Unavailable while compacted
  // versions remain to be erased, and otherwise with ResourceExhausted.
  bool keeps_memory_limit = false;
  bool write_behind = false;  // the caller will have another thread call KvEngine::Drain
};

// What became of a lease; `lease` as it is now, or was.
struct LeaseChange {
  enum class Kind : std::uint8_t { kGranted, kRevoked, kCheckpointed };
  Kind kind = Kind::kGranted;
  Lease lease;
};

struct ApplyOutput {
  std::vector<std::pair<Index, CommandResult>> results;  // of the kCommand entries that are wanted
  std::vector<EventBatchPtr> events;                     // one per revision made
  std::vector<LeaseChange> leases;                       // in their order
  Index applied;  // the last entry done: the input's last unless a bound was reached
  // The first entry alone walks over more than `keys_max`, or the batch has to wait: nothing was
  // done.
  bool too_long = false;
  bool alarms_changed = false;
  bool attachment_changed = false;
  Revision loaded =
      0;  // the revision to which the end of a load has moved the store, without events
  std::vector<std::string> audit;  // a log line for each change to users and roles
  std::int64_t worker_us = 0;  // set by a caller that needed a worker thread for the first entry
  void Clear();
};

// CommandCost says what a command takes to apply, by the index: upper bounds. A transaction costs
// its larger branch.
struct CommandCost {
  std::uint64_t keys = 0;   // that it scans; deleted ones only at an older revision
  std::uint64_t bytes = 0;  // that it returns, or writes anew because of ignore_value
  // It walks over more than kCommandKeysMax, not counting one pass over the index to delete.
  bool too_many_keys = false;
  std::uint64_t keys_that_fit = UINT64_MAX;  // in memory, if it deletes them
  std::uint64_t growth = 0;  // bytes that its puts and lease grants add towards the quota
};
// About 50 ms of work, for which all writes that follow wait.
constexpr std::uint64_t kCommandKeysMax = 500'000;

// How much of the newest values is kept in memory. What was not read or written lately is read from
// the engine instead. Keys are always in memory.
struct ValueBudget {
  std::uint64_t bytes = UINT64_MAX;
  std::size_t value_min = 128;  // smaller values stay, and do not count: a key takes about as much
};

// What there is of the newest values.
struct ValueFigures {
  std::uint64_t bytes = 0;  // in memory, of those that count for the budget
  std::uint64_t reads = 0;  // of values that were not in memory, so far
};

struct StoreOptions {
  std::size_t ring_bytes = 64U << 20;         // recent EventBatches kept for watchers
  int loops = 1;                              // loops that will read (ids 0..loops-1)
  std::size_t delete_table_bytes = 4U << 20;  // see DeleteTable
  ValueBudget values{};
  // How many compactions' hashes are remembered. If any, the owner must call HashCompactions.
  std::size_t compaction_hashes = 0;
  MemoryPlan memory{};  // values get what the index leaves of it, up to their budget
  // For learners: Open and Apply fail rather than exceed `memory`.
  bool stops_at_memory_limit = false;
  std::uint64_t (*fragmented_bytes)() = nullptr;  // of the allocator; called by any thread
  const Budget* watch_bytes = nullptr;            // values yield to them; outlives the store
  // How many threads Open and Prepare may keep busy, the caller's included. 1 starts no thread.
  int load_threads = 1;
  void (*on_load)() = nullptr;         // runs once per load, on the caller's thread, first
  void (*on_load_thread)() = nullptr;  // runs first on each thread that they start
  bool write_behind = false;           // without this, ApplyInput::write_behind has no effect

  // These options, fixed at the limit in force. A resizable `memory` overrides `ring_bytes` and
  // `values.bytes`.
  StoreOptions Current() const;
};

// The multi-version state machine: etcd's model (one revision per write transaction) over a
// engine, with the index in memory, and the latest values as far as their budget goes
// (common/mvcc/README.md, ADRs on state layout and on values beyond memory).
//
// Store itself applies entries and serves reads. snapshots() replaces its whole state, and upkeep()
// flushes it and frees disk space and memory.
//
// Threads: Apply and everything else without a note are the writer's: one thread at a
// time, which may hand the role to another (what it did before happens before what the other does).
// Snapshots::Install and Upkeep's garbage collection and trimming change the index too, so they
// belong to the same role. View, Pin and Quiesce run on any loop, each loop naming its id. Range,
// ReadTxn and NewCursor run on the loop that has the view, or on any thread if the view is pinned.
// Readers never block the writer, nor it them, except that LastChange and a sweep share a lock on
// the delete table. EventsFrom, ScanHistory, LoadPredecessors, Visit, KeyCount, ValueBytes, Values,
// DiskBytes and engine may be called by any thread. A loop that never calls Quiesce, and a cursor
// that is kept, keep all that later batches replace.
class Store {
 public:
  // Errors as for Snapshots::Prepare; kIndexTooLarge only with `stops_at_memory_limit`.
  static StatusOr<std::unique_ptr<Store>> Open(std::unique_ptr<KvEngine> engine,
                                               const StoreOptions& options);
  virtual ~Store() = default;

  // Both live as long as the store. Any thread.
  virtual Snapshots& snapshots() = 0;
  virtual const Snapshots& snapshots() const = 0;
  virtual Upkeep& upkeep() = 0;
  virtual const Upkeep& upkeep() const = 0;

  // --- The writer.
  // Applies entries as one engine batch and publishes one view: all of them, or as many from the
  // first on as the bounds allow, without the meta writes then. kCommand is decoded here. An
  // unknown entry kind or version is FailedPrecondition and nothing is applied. An engine failure
  // (disk full, or a stall: KvEngine::Apply) leaves the state as it was: stop applying, and try
  // the same again.
  virtual Status Apply(const ApplyInput& input, ApplyOutput& out) = 0;
  // Publishes the newest view again with this time. Any thread; the writer frees the old view.
  virtual void PublishFresh(Time fresh_as_of) = 0;
  virtual StatusOr<std::string> GetMeta(std::string_view key) const = 0;  // empty if absent
  virtual Status ScanMeta(
      std::string_view prefix,
      const std::function<void(std::string_view, std::string_view)>& visit) const = 0;
  virtual bool AlarmActive(AlarmType type) const = 0;                    // any thread
  virtual std::vector<std::pair<NodeId, AlarmType>> Alarms() const = 0;  // any thread

  // --- Readers.
  virtual const ReadView& View(int loop) const = 0;
  // The newest view, for a thread that is no loop: only within `visit`, which is to be short.
  virtual void Visit(const std::function<void(const ReadView&)>& visit) const = 0;
  // The newest view, kept until the last copy of the pointer is gone.
  virtual ViewPtr Pin(int loop) const = 0;
  // The loop holds no view any more; `blocking`: it is about to wait (offline until its next View).
  virtual void Quiesce(int loop, bool blocking) = 0;

  // Appends the framed kvs to `out`. For large answers use NewCursor. Here and below, `effort` may
  // be null: the read takes what it takes. If it is over afterwards, the result is void.
  virtual Error Range(const ReadView& view, const RangeOp& op, RangeResult& out,
                      Effort* effort) const = 0;
  Error Range(int /*loop*/, const ReadView& view, const RangeOp& op, RangeResult& out) const {
    return Range(view, op, out, nullptr);
  }
  // Reads of these keys from this view follow: has memory bring what they need side by side.
  virtual void Warm(const ReadView& view, std::span<const std::string_view> keys) const = 0;
  // Takes O(log n) for a plain range of the newest keys in their order. Else it looks at every key,
  // and for another order or an old revision it makes the whole answer.
  virtual std::unique_ptr<RangeCursor> NewCursor(ViewPtr view, const RangeOp& op,
                                                 Effort* effort) const = 0;
  std::unique_ptr<RangeCursor> NewCursor(int loop, const RangeOp& op) const {
    return NewCursor(Pin(loop), op, nullptr);
  }
  // To choose between them; O(log n).
  virtual RangeCost Estimate(const ReadView& view, const RangeOp& op) const = 0;
  virtual Error ReadTxn(const ReadView& view, const TxnOp& txn, TxnResult& out,
                        Effort* effort) const = 0;
  Error ReadTxn(int /*loop*/, const ReadView& view, const TxnOp& txn, TxnResult& out) const {
    return ReadTxn(view, txn, out, nullptr);
  }

  // What the command would take in that state: O(log n) for each of its ranges. A sorted range
  // with a limit also visits its leaves, for at most 2 * kCommandKeysMax keys in all.
  virtual CommandCost CostOf(const ReadView& view, const Command& command) const = 0;

  // --- Watch history.
  // The oldest revision of the ring; that of the next one while it is empty.
  virtual Revision RingFirst() const = 0;
  // Batches of the ring with revision >= from, oldest first, at most `max`; false if the ring no
  // longer reaches back to `from` (use ScanHistory).
  virtual bool EventsFrom(Revision from, std::size_t max,
                          std::vector<EventBatchPtr>& out) const = 0;
  // Reads rows of [from, to] from the engine, whole revisions, at most about `rows_max` rows, with
  // predecessors if `with_prev`; sets `next` to the revision to go on with (to + 1 when done).
  // kCompacted if `from` is compacted. May read the disk.
  virtual Error ScanHistory(Revision from, Revision to, std::size_t rows_max, bool with_prev,
                            std::vector<EventBatchPtr>& out, Revision& next,
                            const HistoryLimit& limit = {}) const = 0;
  // ScanHistory for one key range. It finds the rows through the index, so its cost follows the
  // range's own changes and not the length of the history. Any thread.
  virtual Error LookUpHistory(const RangeHistoryOp& op, Revision to, std::size_t rows_max,
                              RangeHistory& out, const HistoryLimit& limit = {}) const = 0;
  // For a watch that starts at the compacted revision `from`. Returns a revision below `from` if no
  // key of the range has changed in [from, through]. Otherwise, and in any doubt, it returns one of
  // those at which a key may have changed, usually the last. Bounded work in memory. Any thread.
  virtual Revision LastChange(const KeyRange& range, Revision from, Revision through) const = 0;

  // Reads the values of predecessors that batches of the ring lack. Those that a compaction has
  // released are left out, as etcd leaves them out. Drops batches from the end if they are too much
  // at once; one revision that is too much by itself still lacks values. Reads the disk.
  virtual Error LoadPredecessors(std::vector<EventBatchPtr>& batches,
                                 const HistoryLimit& limit = {}) const = 0;

  // The hash of all keys' history that an etcd with the same history gives for HashKV, whatever
  // this replica has erased. Reads every row: seconds for millions of them. Of no use if `effort`,
  // which may be null, is over afterwards. Any thread.
  virtual Error HashKv(const HashOp& op, Effort* effort, HistoryHash& out) const = 0;
  virtual std::uint64_t DiskBytes() const = 0;
  // Of all versions that no compaction has removed, uncompressed. Any thread.
  virtual std::uint64_t HistoryBytes() const = 0;
  virtual std::uint64_t KeyCount() const = 0;
  // Of the newest values and the leases, uncompressed, wherever each replica has them.
  virtual std::uint64_t ValueBytes() const = 0;
  virtual ValueFigures Values() const = 0;
  virtual MemoryUse Memory() const = 0;  // any thread
  // Empty unless the data is too large for the memory limit, so that a voter is short of space or
  // the node has stopped applying. Then it says what is needed. Any thread.
  virtual std::string MemoryShortage() const = 0;
  // For what only a kind of engine can do: checkpoints. Keeps it open; an Install replaces it.
  virtual std::shared_ptr<KvEngine> engine() = 0;
};

}  // namespace coppice::mvcc
