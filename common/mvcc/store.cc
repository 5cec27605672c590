#include <algorithm>
#include <array>
#include <utility>

#include "common/auth/change.h"
#include "common/base/check.h"
#include "common/base/prefetch.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/store_impl.h"

namespace coppice::mvcc {
namespace {

bool KnownKind(const Entry& entry) {
  switch (entry.kind()) {
    case RecordKind::kNoop:
    case RecordKind::kCommand:
    case RecordKind::kConfiguration:
    case RecordKind::kRegistry:
      return entry.version() == 1;
    default:
      return false;
  }
}

bool DecodeProposed(std::string_view payload, Proposed& out) {
  if (!DecodeCommand(payload, out.command, &out.actor)) return false;
  const auto* const op = std::get_if<AuthOp>(&out.command);
  auth::Change change;
  return op == nullptr || auth::DecodeChange(*op, change);
}

// Sets `out` only for a command.
Status DecodeStoreEntry(const Entry& entry, Proposed& out) {
  if (!KnownKind(entry)) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "store: entry " + std::to_string(entry.index().value()) +
                          " is of a kind or version this release does not know");
  }
  if (entry.kind() != RecordKind::kCommand || DecodeProposed(entry.payload(), out))
    return OkStatus();
  return MakeStatus(StatusCode::kFailedPrecondition,
                    "store: entry " + std::to_string(entry.index().value()) +
                        " holds a command this release cannot read");
}

constexpr std::size_t kDecodedGroupMax = 16;
constexpr std::size_t kDecodedAheadBytesMax = 16U << 10;
constexpr std::size_t kPrefetchedBytesMax = 512;  // of an entry

// Decodes the first entry and the small ones that follow it. Only the first can fail.
Status DecodeGroup(std::span<const EntryPtr> entries, std::vector<Proposed>& group) {
  entries = entries.first(std::min(entries.size(), kDecodedGroupMax));
  for (const EntryPtr& entry : entries) {
    PrefetchLines(entry->record().data(), std::min(entry->record().size(), kPrefetchedBytesMax));
  }
  group.clear();
  group.reserve(entries.size());
  COPPICE_RETURN_IF_ERROR(DecodeStoreEntry(*entries.front(), group.emplace_back()));
  for (const EntryPtr& entry : entries.subspan(1)) {
    if (entry->payload().size() > kDecodedAheadBytesMax) break;
    if (DecodeStoreEntry(*entry, group.emplace_back()).ok()) continue;
    group.pop_back();
    break;
  }
  return OkStatus();
}

// Prefetches the index paths of the group's puts, so that their cache misses overlap. A
// transaction usually compares the key that it puts.
void WarmForPuts(const Inner& root, const std::vector<Proposed>& group) {
  std::array<std::string_view, kDecodedGroupMax> keys;
  std::size_t count = 0;
  for (const Proposed& proposed : group) {
    const PutOp* put = std::get_if<PutOp>(&proposed.command);
    if (const auto* txn = std::get_if<TxnOp>(&proposed.command);
        txn != nullptr && !txn->success.empty()) {
      put = std::get_if<PutOp>(&txn->success.front());
    }
    if (put != nullptr && !put->key.empty()) keys[count++] = put->key;
  }
  WarmForPut(root, std::span(keys).first(count));
}

// What a command needs and the engine cannot read leaves the disk's state in no doubt: the same is
// to be tried again once it is mended, as after a full disk.
Status WaitForReader(const Status& read) {
  return read.ok() ? read : MakeStatus(StatusCode::kResourceExhausted, MessageOf(read));
}

// Whether `next` may be installed in place of `state`: what readers have seen stays true.
Status CheckLater(const AppliedState& state, const AppliedState& next) {
  const auto refuse = [](std::string_view what, auto is, auto was) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "store: the snapshot's " + std::string(what) + " is " + std::to_string(is) +
                          ", below " + std::to_string(was) + ", which this store has reached");
  };
  if (next.applied < state.applied) {
    return refuse("applied index", next.applied.value(), state.applied.value());
  }
  if (next.revision < state.revision) return refuse("revision", next.revision, state.revision);
  if (next.compact_revision < state.compact_revision) {
    return refuse("compact revision", next.compact_revision, state.compact_revision);
  }
  return OkStatus();
}

}  // namespace

void ApplyOutput::Clear() {
  results.clear();
  events.clear();
  leases.clear();
  applied = Index();
  too_long = false;
  alarms_changed = attachment_changed = false;
  loaded = 0;
  worker_us = 0;
  audit.clear();
}

StatusOr<std::unique_ptr<Store>> Store::Open(std::unique_ptr<KvEngine> engine,
                                             const StoreOptions& options) {
  COPPICE_ASSIGN_OR_RETURN(std::unique_ptr<GenerationImpl> first,
                           GenerationImpl::Load(std::move(engine), options));
  return std::unique_ptr<Store>(std::make_unique<StoreImpl>(std::move(first), options));
}

StoreImpl::StoreImpl(std::unique_ptr<GenerationImpl> first, const StoreOptions& options)
    : options_(options), views_(options.loops) {
  Use(retired_.Share(std::move(first)));
}

// --- The writer.

void StoreImpl::Use(std::shared_ptr<GenerationImpl> generation) {
  generation_ = std::move(generation);
  memory_ = generation_->Memory();
  out_of_memory_ = false;
  PublishAlarms();
  Publish({});
}

void StoreImpl::Publish(Garbage garbage) {
  const AppliedState& state = generation_->state;
  auto view = std::make_unique<PublishedView>();
  view->revision = state.revision;
  view->applied = state.applied;
  view->term = state.term;
  view->compact_revision = std::max<Revision>(state.compact_revision, 0);
  view->rules = state.rules;
  view->attachment = state.attachment;
  view->fresh_as_of = fresh_as_of_;
  view->root = generation_->tree.root();
  view->leases = generation_->leases.root();
  view->rows = generation_->engine.get();
  view->all_values = generation_->tree.held().heads == 0;
  view->value_bytes = generation_->tree.held().bytes;
  if (garbage.size() > 0) memory_ = generation_->Memory();
  view->memory = memory_;
  view->generation = generation_;
  views_.Publish(std::move(view), std::move(garbage));
}

void StoreImpl::PublishFresh(Time fresh_as_of) {
  fresh_as_of_ = fresh_as_of;
  Publish({});
}

// A short command walks over few keys, so it cannot delete many.
bool StoreImpl::HasMemoryFor(const Command& command, const BatchWriter& batch,
                             bool is_short) const {
  // Under an alarm, the command will be refused.
  const auto* const mirror = std::get_if<MirrorOp>(&command);
  const auto* const attach = std::get_if<AttachOp>(&command);
  const bool grows = (NeedsSpace(command) && batch.after().alarms.empty()) ||
                     (mirror != nullptr && !mirror->rows.empty()) ||
                     (attach != nullptr && !attach->rows.empty());
  // A voter goes further than a learner, so that it reaches an alarm that is on its way.
  const auto has_room = options_.stops_at_memory_limit ? MayGrow : MayLoad;
  if (grows && !has_room(options_.memory, memory_)) return false;
  if (is_short) return true;
  const std::uint64_t deletable = DeletableKeys(options_.memory, memory_);
  return deletable == UINT64_MAX || batch.KeysOf(command, false, deletable) <= deletable;
}

// Executes commands until all are done or a bound is reached. Returns how many entries were passed.
// Entries are decoded one by one, as a bound may leave most of them for the next call.
StatusOr<std::size_t> StoreImpl::Execute(const ApplyInput& input, BatchWriter& batch,
                                         ApplyOutput& out) const {
  std::uint64_t keys_left = input.keys_max;
  std::size_t passed = 0;
  std::vector<Proposed> group;
  std::size_t next = 0;  // in `group`
  const std::size_t expected = std::min(input.entries.size(), input.rows_max);
  batch.Reserve(expected);
  if (input.wanted_first <= input.wanted_last) out.results.reserve(expected);
  for (const EntryPtr& entry : input.entries) {
    if (batch.rows() >= input.rows_max || passed >= input.rows_max || batch.loaded() != 0) break;
    COPPICE_CHECK(entry->index() == batch.after().applied + 1,
                  "entries are applied in order and once");
    if (next == group.size()) {
      next = 0;
      COPPICE_RETURN_IF_ERROR(DecodeGroup(input.entries.subspan(passed), group));
      generation_->ring.FreeEvicted(group.size());
      WarmForPuts(*generation_->tree.root(), group);
    }
    Proposed& proposed = group[next++];
    if (entry->kind() == RecordKind::kCommand) {
      const bool wanted =
          entry->index() >= input.wanted_first && entry->index() <= input.wanted_last;
      if (keys_left != UINT64_MAX) {
        const std::uint64_t keys = batch.KeysOf(proposed.command, wanted, keys_left);
        if (keys > keys_left) break;
        keys_left -= keys;
      }
      if (!input.may_wait && batch.MustWait(proposed.command, wanted)) break;
      const bool limited = options_.stops_at_memory_limit || input.keeps_memory_limit;
      const bool fits = !limited || HasMemoryFor(proposed.command, batch, keys_left != UINT64_MAX);
      out_of_memory_.store(!fits, std::memory_order_relaxed);
      if (!fits && passed > 0) break;
      if (!fits) {
        return MakeStatus(Erased() ? StatusCode::kResourceExhausted : StatusCode::kUnavailable,
                          MemoryShortage());
      }
      CommandResult ignored;
      batch.Execute(
          proposed, wanted,
          wanted ? out.results.emplace_back(entry->index(), CommandResult()).second : ignored);
    }
    batch.Passed(entry->index(), entry->term());
    ++passed;
  }
  out.too_long = passed == 0 && !input.entries.empty();
  return passed;
}

Status StoreImpl::Apply(const ApplyInput& input, ApplyOutput& out) {
  GenerationImpl& current = *generation_;
  out.Clear();
  out.applied = current.state.applied;
  BatchWriter batch({current.tree, current.leases, *current.engine, recalls_, row_buffers_},
                    current.state, discarded_, input.result_bytes_max);
  const ReadFailure reads;
  const StatusOr<std::size_t> passed = Execute(input, batch, out);
  if (out.too_long) return OkStatus();
  if (passed.ok() && *passed == input.entries.size()) {
    for (const MetaWrite& write : input.meta) {
      COPPICE_CHECK(!write.key.starts_with(kMetaPrefix) || write.key == kMetaFormat,
                    "the store's own keys");
      batch.WriteMeta(write.key, write.value);
    }
  }
  const AppliedState& after = batch.after();
  const std::size_t rows = batch.rows();
  batch.WriteMeta(std::string(kMetaApplied),
                  EncodeApplied({after.applied, after.term, after.revision}));
  Status status = passed.ok() ? WaitForReader(reads.status()) : passed.status();
  if (status.ok()) {
    std::vector<KvEngine::Write> writes = batch.TakeWrites();
    status = current.Write(writes);
    row_buffers_.Recycle(std::move(writes));
  }
  if (status.ok() && input.flush_rules && after.rules != current.state.rules) {
    // flushed() must not pass the newest view.
    status = current.Flush(current.state.applied, &KvEngine::TryFlush);
  }
  if (!status.ok()) {
    current.tree.Rollback();
    current.leases.Rollback();
    out.Clear();
    out.applied = current.state.applied;
    return status;
  }
  rows_written_ += rows;
  out.alarms_changed = after.alarms != current.state.alarms;
  out.attachment_changed = after.attachment != current.state.attachment;
  out.loaded = batch.loaded();
  const Revision compacted_before = current.state.compact_revision;
  current.state = after;
  if (out.alarms_changed) PublishAlarms();
  out.applied = current.state.applied;
  out.events = std::move(batch.events());
  out.leases = std::move(batch.leases());
  out.audit = std::move(batch.audit());
  Garbage garbage;
  current.tree.Commit(garbage);
  current.leases.Commit(garbage);
  // Before the view: whoever sees the revision finds its events.
  current.ring.Push(out.events);
  if (out.loaded != 0) current.ring.Reset(out.loaded + 1);
  Publish(std::move(garbage));
  NoteCompactions(batch.compactions(), compacted_before);  // hashing needs the new view
  return OkStatus();
}

// The work follows what was written, so that a budget holds whatever comes; a key that is passed
// takes some 15 ns.
bool StoreImpl::TrimValues() {
  constexpr std::size_t kSteps = 2048;
  constexpr std::size_t kStepsOfRow = 64;
  constexpr std::size_t kRowsMax = 512;
  GenerationImpl& current = *generation_;
  // The rest of what a long command has written is for later calls.
  const std::size_t rows = std::min(rows_written_, kRowsMax);
  rows_written_ -= rows;
  const std::size_t steps = kSteps + kStepsOfRow * rows;
  bool changed = TakeBack(current.tree, recalls_.Take());
  const ValueBudget budget = current.BudgetOfValues(options_, memory_);
  changed = current.hand.Advance(current.tree, budget, steps) || changed;
  if (changed) {
    Garbage garbage;
    current.tree.Commit(garbage);
    Publish(std::move(garbage));
  }
  return current.tree.held().bytes > budget.bytes;
}

Status StoreImpl::Flush() {
  Index applied;
  std::shared_ptr<GenerationImpl> flushed;
  {
    const ViewTable::Guest guest = Visit();
    applied = guest.view().applied;
    flushed = guest.view().generation;
  }
  const Status status = flushed->Flush(applied);
  // What was installed meanwhile has all of it, on disk.
  return flushed == Newest() ? status : OkStatus();
}

Status StoreImpl::Defragment() {
  std::shared_ptr<KvEngine> done;
  Status status;
  while (done != engine()) {
    done = engine();
    status = done->CompactRange("", "");
  }
  return status;
}

// Beside the values that it replaces. What there is no room for comes back as it is read.
StatusOr<std::unique_ptr<Generation>> StoreImpl::Prepare(std::unique_ptr<KvEngine> engine) const {
  StoreOptions options = options_;
  const std::uint64_t budget = options.values.bytes;
  options.values.bytes = std::max(budget / 4, budget - std::min(budget, Values().bytes));
  const MemoryUse held = Memory();
  std::uint64_t& room = options.memory.store_bytes;
  room -= std::min(room, held.index + held.values);
  options.stops_at_memory_limit = true;
  COPPICE_ASSIGN_OR_RETURN(std::unique_ptr<GenerationImpl> loaded,
                           GenerationImpl::Load(std::move(engine), options));
  return std::unique_ptr<Generation>(std::move(loaded));
}

Status StoreImpl::Install(std::unique_ptr<Generation> next) {
  std::shared_ptr<GenerationImpl> installed =
      retired_.Share(std::unique_ptr<GenerationImpl>(static_cast<GenerationImpl*>(next.release())));
  COPPICE_RETURN_IF_ERROR(CheckLater(generation_->state, installed->state));
  const std::shared_ptr<GenerationImpl> replaced = generation_;
  hashes_.DropPending();
  // fresh_as_of_ stays: the new state has all that the old one had.
  Use(std::move(installed));
  // A flush that waited for space would keep the old files, and so the space that it waits for.
  replaced->engine->StopCompacting();
  return OkStatus();
}

StatusOr<std::string> StoreImpl::GetMeta(std::string_view key) const {
  std::string value;
  const Status status = generation_->engine->Get(KvEngine::Family::kMeta, key, value);
  if (!status.ok() && status.code() != StatusCode::kNotFound) return status;
  return value;
}

void StoreImpl::PublishAlarms() {
  const MutexLock lock(alarms_mutex_);
  alarms_.clear();
  for (const auto& [type, member] : generation_->state.alarms) alarms_.emplace_back(member, type);
}

bool StoreImpl::AlarmActive(AlarmType type) const {
  const ReaderLock lock(alarms_mutex_);
  return std::any_of(alarms_.begin(), alarms_.end(),
                     [type](const auto& alarm) { return alarm.second == type; });
}

// A lease, or a key's belonging to one, counts as etcd counts a lease.
std::uint64_t StoreImpl::ValueBytes() const {
  const ViewTable::Guest guest = Visit();
  const auto* const leases = static_cast<const Inner*>(guest.view().leases);
  return Total(guest.view().tree()).bytes +
         kQuotaLeaseBytes * static_cast<std::uint64_t>(Total(*leases).live);
}

std::string StoreImpl::MemoryShortage() const {
  const MemoryPlan& plan = options_.memory;
  if (options_.stops_at_memory_limit) {
    return out_of_memory_ ? DescribeLearnerShortage(plan, Memory()) : std::string();
  }
  const MemoryUse use = Memory();
  return plan.Fits(use.demand()) && !out_of_memory_ ? std::string()
                                                    : DescribeVoterShortage(plan, use);
}

std::vector<std::pair<NodeId, AlarmType>> StoreImpl::Alarms() const {
  const ReaderLock lock(alarms_mutex_);
  return alarms_;
}

// --- Reads of a view.

// To a cursor that goes on during a load, staged rows must look like later revisions.
ReadState StoreImpl::StateOf(const ReadView& view, Effort* effort) const {
  return {static_cast<const Inner*>(view.root),
          IsReadable(view.attachment)
              ? view.revision
              : std::max(view.revision, view.attachment->staged_revision) + 1,
          view.compact_revision,
          RowSource(*view.rows),
          effort,
          /*leases=*/nullptr,
          &recalls_};
}

CommandCost StoreImpl::CostOf(const ReadView& view, const Command& command) const {
  CommandCost cost = mvcc::CostOf(*static_cast<const Inner*>(view.root), command, view.all_values);
  cost.growth = GrowthOf(command);
  constexpr std::uint64_t kFewKeys = 16;  // most commands, which are spared the check
  if (cost.keys > kFewKeys) cost.keys_that_fit = DeletableKeys(options_.memory, Memory());
  return cost;
}

ViewPtr StoreImpl::Keep(const PublishedView& view) {
  ViewTable::Pin(view);
  return {&view, [&view](const ReadView*) { ViewTable::Unpin(view); }};
}

Error StoreImpl::Range(const ReadView& view, const RangeOp& op, RangeResult& out,
                       Effort* effort) const {
  const ReadFailure reads;
  return reads.Or(ReadRange(StateOf(view, effort), op, out));
}

Error StoreImpl::ReadTxn(const ReadView& view, const TxnOp& txn, TxnResult& out,
                         Effort* effort) const {
  COPPICE_CHECK(ReadOnly(txn));
  TxnRun run(StateOf(view, effort), txn);
  const ReadFailure reads;
  if (const Error error = run.Prepare(); error != Error::kNone) return reads.Or(error);
  run.Execute(nullptr, out);
  return reads.Or(Error::kNone);
}

}  // namespace coppice::mvcc
