#include <algorithm>
#include <array>
#include <utility>

#include "common/auth/change.h"
#include "common/base/check.h"
#include "common/base/prefetch.h"
#include "common/mvcc/large_batch.h"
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
    case RecordKind::kControl:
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

// --- The writer.

// A short command walks over few keys, so it cannot delete many.
bool StoreImpl::HasMemoryFor(const Command& command, const BatchWriter& batch, bool is_short) {
  // Under an alarm, the command will be refused.
  const auto* const mirror = std::get_if<MirrorOp>(&command);
  const auto* const attach = std::get_if<AttachOp>(&command);
  const bool grows = (NeedsSpace(command) && batch.after().alarms.empty()) ||
                     (mirror != nullptr && !mirror->rows.empty()) ||
                     (attach != nullptr && !attach->rows.empty());
  // A voter goes further than a learner, so that it reaches an alarm that is on its way.
  const auto has_room = state_.options().stops_at_memory_limit ? MayGrow : MayLoad;
  if (grows && !has_room(state_.Sized().memory, state_.memory())) return false;
  if (is_short) return true;
  const std::uint64_t deletable = DeletableKeys(state_.Sized().memory, state_.memory());
  return deletable == UINT64_MAX || batch.KeysOf(command, false, deletable) <= deletable;
}

// Executes commands until all are done or a bound is reached. Returns how many entries were passed.
// Entries are decoded one by one, as a bound may leave most of them for the next call.
StatusOr<std::size_t> StoreImpl::Execute(const ApplyInput& input, BatchWriter& batch,
                                         ApplyOutput& out) {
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
      state_.current().ring.FreeEvicted(group.size());
      WarmForPuts(*state_.current().tree.root(), group);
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
      const bool limited = state_.options().stops_at_memory_limit || input.keeps_memory_limit;
      const bool fits = !limited || HasMemoryFor(proposed.command, batch, keys_left != UINT64_MAX);
      state_.set_out_of_memory(!fits);
      if (!fits && passed > 0) break;
      if (!fits) {
        return MakeStatus(
            upkeep_.Erased() ? StatusCode::kResourceExhausted : StatusCode::kUnavailable,
            MemoryShortage());
      }
      CommandResult ignored;
      batch.Execute(
          proposed, wanted,
          wanted ? out.results.emplace_back(entry->index(), CommandResult()).second : ignored);
    }
    batch.Passed(entry);
    ++passed;
  }
  out.too_long = passed == 0 && !input.entries.empty();
  return passed;
}

Status StoreImpl::Write(BatchWriter& batch, bool behind) {
  std::vector<KvEngine::Write> writes = batch.TakeWrites();
  if (batch.large()) {
    std::uint64_t keys = 0;
    for (const EventBatchPtr& revision : batch.events()) keys += revision->events.size();
    const std::uint64_t room = RoomForRows(state_.Sized().memory, state_.memory(), keys);
    return state_.current().Write(LargeBatch(batch.events(), writes, room));
  }
  Status status = state_.current().Write(writes, behind);
  row_buffers_.Recycle(std::move(writes));
  return status;
}

void StoreImpl::Rollback(BatchWriter& batch, ApplyOutput& out) {
  GenerationImpl& current = state_.current();
  current.tree.Rollback();
  current.leases.Rollback();
  batch.events().clear();
  // The next attempt needs the memory of these events.
  while (batch.large() && state_.discarded().Free(SIZE_MAX)) {
  }
  out.Clear();
  out.applied = current.state.applied;
}

Status StoreImpl::Apply(const ApplyInput& input, ApplyOutput& out) {
  GenerationImpl& current = state_.current();
  out.Clear();
  out.applied = current.state.applied;
  BatchWriter batch({current.tree, current.leases, *current.engine, state_.recalls(), row_buffers_},
                    current.state, state_.discarded(), input.result_bytes_max);
  const ReadFailure reads;
  const StatusOr<std::size_t> passed = Execute(input, batch, out);
  if (batch.large() && !input.may_wait) {
    Rollback(batch, out);
    out.too_long = true;
  }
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
  if (status.ok()) status = Write(batch, input.write_behind);
  if (status.ok() && input.flush_rules && after.rules != current.state.rules) {
    // flushed() must not pass the newest view.
    status = current.Flush(current.state.applied, &KvEngine::TryFlush);
  }
  if (!status.ok()) {
    Rollback(batch, out);
    return status;
  }
  upkeep_.NoteWritten(rows);
  out.alarms_changed = after.alarms != current.state.alarms;
  out.attachment_changed = after.attachment != current.state.attachment;
  out.loaded = batch.loaded();
  const Revision compacted_before = current.state.compact_revision;
  current.state = after;
  if (out.alarms_changed) state_.PublishAlarms();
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
  state_.Publish(std::move(garbage));
  hasher_.NoteCompactions(batch.compactions(), compacted_before);  // hashing needs the new view
  return OkStatus();
}

StatusOr<std::string> StoreImpl::GetMeta(std::string_view key) const {
  std::string value;
  const Status status = state_.Newest()->engine->Get(KvEngine::Family::kMeta, key, value);
  if (!status.ok() && status.code() != StatusCode::kNotFound) return status;
  return value;
}

// A lease, or a key's belonging to one, counts as etcd counts a lease.
std::uint64_t StoreImpl::ValueBytes() const {
  const ViewTable::Guest guest = state_.Visit();
  const auto* const leases = static_cast<const Inner*>(guest.view().leases);
  return Total(guest.view().tree()).bytes +
         kQuotaLeaseBytes * static_cast<std::uint64_t>(Total(*leases).live);
}

std::string StoreImpl::MemoryShortage() const {
  const MemoryPlan plan = state_.options().memory.Current();
  if (state_.options().stops_at_memory_limit) {
    return state_.out_of_memory() ? DescribeLearnerShortage(plan, Memory()) : std::string();
  }
  const MemoryUse use = Memory();
  return plan.Fits(use.demand()) && !state_.out_of_memory() ? std::string()
                                                            : DescribeVoterShortage(plan, use);
}

// --- Reads of a view.

CommandCost StoreImpl::CostOf(const ReadView& view, const Command& command) const {
  CommandCost cost = mvcc::CostOf(*static_cast<const Inner*>(view.root), command, view.all_values);
  cost.growth = GrowthOf(command);
  constexpr std::uint64_t kFewKeys = 16;  // most commands, which are spared the check
  if (cost.keys > kFewKeys) {
    cost.keys_that_fit = DeletableKeys(state_.options().memory.Current(), Memory());
  }
  return cost;
}

Error StoreImpl::Range(const ReadView& view, const RangeOp& op, RangeResult& out,
                       Effort* effort) const {
  const ReadFailure reads;
  return reads.Or(ReadRange(state_.StateOf(view, effort), op, out));
}

Error StoreImpl::ReadTxn(const ReadView& view, const TxnOp& txn, TxnResult& out,
                         Effort* effort) const {
  COPPICE_CHECK(ReadOnly(txn));
  TxnRun run(state_.StateOf(view, effort), txn);
  const ReadFailure reads;
  if (const Error error = run.Prepare(); error != Error::kNone) return reads.Or(error);
  run.Execute(nullptr, out);
  return reads.Or(Error::kNone);
}

}  // namespace coppice::mvcc
