#include "common/mvcc/apply.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <memory>
#include <string_view>

#include "common/auth/access.h"
#include "common/auth/change.h"
#include "common/auth/rows.h"
#include "common/base/mutant.h"
#include "common/mvcc/cost.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/trial.h"
#include "common/mvcc_types/attach_codec.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kRowBytes = 2048;  // a row that has more counts as several
// A delete collects this many keys at a time, because its changes invalidate the iterator.
constexpr std::size_t kDeleteGroup = 1024;

bool HasPut(const std::vector<Op>& ops);
bool HasPut(const TxnOp& txn) {
  return HasPut(txn.success) || HasPut(txn.failure);
}
bool HasPut(const std::vector<Op>& ops) {
  return std::any_of(ops.begin(), ops.end(), [](const Op& op) {
    const auto* nested = std::get_if<std::unique_ptr<TxnOp>>(&op);
    return std::holds_alternative<PutOp>(op) || (nested != nullptr && HasPut(**nested));
  });
}

bool Active(const AlarmSet& alarms, AlarmType type) {
  const auto at = alarms.lower_bound({type, NodeId()});
  return at != alarms.end() && at->first == type;
}

RecordPtr RecordOf(const MirrorRow& row) {
  const RowId id{row.revision, row.sub};
  if (row.version == 0) return Record::MakeTombstone(row.key, id);
  return Record::Make({row.key, row.value, row.create, id, row.version, row.lease});
}

bool FollowWithoutGap(Revision revision, const std::vector<MirrorRow>& rows) {
  std::uint32_t next_sub = 0;
  for (const MirrorRow& row : rows) {
    if (row.sub == 0) {
      ++revision;
      next_sub = 0;
    }
    if (row.revision != revision || row.sub != next_sub++) return false;
  }
  return true;
}

}  // namespace

bool NeedsSpace(const Command& command) {
  const auto* txn = std::get_if<TxnOp>(&command);
  return std::holds_alternative<PutOp>(command) || std::holds_alternative<LeaseGrantOp>(command) ||
         (txn != nullptr && HasPut(*txn));
}

// With NOSPACE up deletes, compactions and alarms go on: they are how space comes back.
// No alarm refuses a change to users and roles, so that a right can always be revoked.
Error BatchWriter::Refusal(const Proposed& proposed) const {
  const Command& command = proposed.command;
  if (after_.rules->enabled && !COPPICE_MUTANT(kNoCheckAtApply)) {
    const Error error =
        auth::CheckApplied(*after_.rules, proposed.actor, command, LeaseKeysOf(*leases_.root()));
    if (error != Error::kNone) return error;
  }
  // What etcd has done cannot be refused, and nothing else may change its keys and leases.
  const bool copies =
      std::holds_alternative<MirrorOp>(command) || std::holds_alternative<AttachOp>(command);
  if (copies || IsAttached(after_.attachment)) {
    const bool allowed =
        copies || std::holds_alternative<AlarmOp>(command) ||
        (std::holds_alternative<AuthOp>(command) && proposed.actor.kind == Actor::Kind::kCluster);
    return allowed ? Error::kNone : Error::kAttached;
  }
  if (after_.alarms.empty() || std::holds_alternative<AlarmOp>(command) ||
      std::holds_alternative<AuthOp>(command) || std::holds_alternative<ReadLeaseOp>(command)) {
    return Error::kNone;
  }
  if (Active(after_.alarms, AlarmType::kCorrupt)) return Error::kCorrupt;
  return Active(after_.alarms, AlarmType::kNoSpace) && NeedsSpace(command) ? Error::kNoSpace
                                                                           : Error::kNone;
}

void BatchWriter::Reserve(std::size_t commands) {
  events_.reserve(commands);
  rows_.reserve(commands + 1);  // and the applied index
}

void BatchWriter::Execute(const Proposed& proposed, bool wanted, CommandResult& out) {
  const Command& command = proposed.command;
  proposed_ = &proposed;
  wanted_ = wanted;
  dropped_ = false;
  const std::size_t left = result_bytes_left_;
  const Revision before = after_.revision;
  out.error = Refusal(proposed);
  if (out.error == Error::kNone) {
    out.error = std::visit([&](const auto& op) { return Run(op, out); }, command);
    FinishRevision();
  }
  made_revision_ = after_.revision == before + 1;
  out.revision = after_.revision;
  if (!dropped_) return;
  out.dropped = true;
  out.value = std::monostate();
  result_bytes_left_ = left;
}

// Whether `bytes` more of the running command's result are to be kept.
bool BatchWriter::Keeps(std::uint64_t bytes) {
  if (!wanted_ || dropped_) return false;
  dropped_ = bytes > result_bytes_left_;
  if (!dropped_) result_bytes_left_ -= bytes;
  return !dropped_;
}

std::uint64_t BatchWriter::KeysOf(const Command& command, bool wanted, std::uint64_t max) const {
  if (const auto* revoke = std::get_if<LeaseRevokeOp>(&command)) {
    return KeysOfLease(*leases_.root(), revoke->id);
  }
  if (const auto* checkpoint = std::get_if<LeaseCheckpointOp>(&command)) {
    return checkpoint->items.size();
  }
  if (const auto* mirror = std::get_if<MirrorOp>(&command)) return mirror->rows.size();
  if (const auto* attach = std::get_if<AttachOp>(&command)) {
    return attach->erase.size() + attach->rows.size() + attach->leases.size();
  }
  return mvcc::KeysOf(*tree_.root(), command, wanted, max);
}

bool BatchWriter::MustWait(const Command& command, bool wanted) const {
  return tree_.held().heads != 0 && ReadsFromEngine(state(), command, wanted);
}

void BatchWriter::Passed(const EntryPtr& entry) {
  after_.applied = entry->index();
  after_.term = std::max(after_.term, entry->term());
  if (std::exchange(made_revision_, false)) {
    after_.stamps.Add(*entry, after_.revision, proposed_->actor.user, meta_);
  } else if (IsStampEntry(*entry)) {
    after_.stamps.Open(entry);
  }
}

void BatchWriter::WriteMeta(std::string key, std::string value) {
  const bool erase = value.empty();
  meta_.push_back({KvEngine::Family::kMeta, std::move(key), std::move(value), erase});
}

Error BatchWriter::Run(const PutOp& op, CommandResult& out) {
  if (const Error error = CheckPut(state(), op); error != Error::kNone) return error;
  Put(op, out.value.emplace<PutResult>());
  return Error::kNone;
}

Error BatchWriter::Run(const DeleteOp& op, CommandResult& out) {
  Delete(op, out.value.emplace<DeleteResult>());
  return Error::kNone;
}

Error BatchWriter::Run(const TxnOp& op, CommandResult& out) {
  TxnRun run(state(), op);
  if (const Error error = run.Prepare(); error != Error::kNone) return error;
  run.Execute(this, out.value.emplace<TxnResult>());
  return Error::kNone;
}

Error BatchWriter::Run(const CompactOp& op, CommandResult& out) {
  if (op.revision <= after_.compact_revision) return Error::kCompacted;
  if (op.revision > after_.revision) return Error::kFutureRevision;
  after_.compact_revision = op.revision;
  compactions_.push_back(op.revision);
  WriteMeta(std::string(kMetaCompact), EncodeRevision(op.revision));
  meta_.push_back(after_.deletes.Row(after_.compact_revision, after_.revision));
  out.value.emplace<CompactResult>();
  return Error::kNone;
}

Error BatchWriter::Run(const AlarmOp& op, CommandResult& out) {
  AlarmResult& result = out.value.emplace<AlarmResult>();
  if (op.type == AlarmType::kNone) return Error::kNone;
  const std::pair alarm{op.type, op.member};
  const bool was_up = after_.alarms.contains(alarm);
  if (was_up || op.activate) result = {op.member, op.type};
  if (was_up == op.activate) return Error::kNone;
  if (op.activate) {
    after_.alarms.insert(alarm);
  } else {
    after_.alarms.erase(alarm);
  }
  WriteMeta(AlarmKey(op.type, op.member), op.activate ? "1" : "");
  return Error::kNone;
}

Error BatchWriter::Run(const LeaseGrantOp& op, CommandResult& out) {
  Lease lease;
  if (FindLease(*leases_.root(), op.id, lease)) return Error::kLeaseExists;
  lease = {.id = op.id, .ttl = op.ttl, .granted = after_.applied + 1};
  leases_.Put(lease);
  WriteMeta(LeaseKey(op.id), EncodeLease(lease));
  lease_changes_.push_back({LeaseChange::Kind::kGranted, lease});
  out.value.emplace<LeaseResult>() = {op.id, op.ttl};
  return Error::kNone;
}

Error BatchWriter::Run(const LeaseRevokeOp& op, CommandResult& out) {
  Lease lease;
  const bool found = FindLease(*leases_.root(), op.id, lease);
  if (!found || (op.granted != Index() && op.granted != lease.granted)) {
    return Error::kLeaseNotFound;
  }
  DeleteKeysOf(op.id);
  leases_.Erase(op.id);
  WriteMeta(LeaseKey(op.id), "");
  lease_changes_.push_back({LeaseChange::Kind::kRevoked, lease});
  out.value.emplace<LeaseResult>();
  return Error::kNone;
}

void BatchWriter::DeleteKeysOf(std::int64_t lease) {
  std::vector<std::string> keys;
  do {
    keys.clear();
    std::string_view key;
    Iterator at = SeekLeaseKeys(*leases_.root(), lease);
    for (; keys.size() < kDeleteGroup && KeyOfLease(at, lease, key); at.Next()) {
      keys.emplace_back(key);
    }
    if (COPPICE_MUTANT(kKeyOutlivesLease) && !keys.empty()) keys.pop_back();
    for (const std::string& doomed : keys) DeleteKey(doomed);
  } while (keys.size() == kDeleteGroup);
}

void BatchWriter::DeleteKey(std::string_view key) {
  // Doubling these lists would hold them twice.
  if (running_.size() >= kDeleteGroup && running_.size() == running_.capacity()) {
    const auto live = static_cast<std::uint64_t>(Total(*tree_.root()).live);
    const std::size_t more = std::min(KeysOf(proposed_->command, false, live), live) + kDeleteGroup;
    running_.reserve(running_.size() + more);
    tree_.Reserve(more);
  }
  RecordPtr tombstone = Record::MakeTombstone(key, NextId());
  deleted_bytes_ += sizeof(KvEngine::Write) + tombstone->encoded_size();
  Add(std::move(tombstone));
}

// One that is gone by now is passed over.
Error BatchWriter::Run(const LeaseCheckpointOp& op, CommandResult& /*out*/) {
  for (const LeaseCheckpointOp::Item& item : op.items) {
    Lease lease;
    if (!FindLease(*leases_.root(), item.id, lease) || lease.granted != item.granted) continue;
    lease.remaining = item.remaining;
    leases_.Put(lease);
    WriteMeta(LeaseKey(item.id), EncodeLease(lease));
    lease_changes_.push_back({LeaseChange::Kind::kCheckpointed, lease});
  }
  return Error::kNone;
}

Error BatchWriter::Run(const AuthOp& op, CommandResult& /*out*/) {
  auth::Change change;
  auth::DecodeChange(op, change);  // the store has checked that this succeeds
  const auth::RulesPtr before = after_.rules;
  const Error error = auth::ApplyChange(change, after_.applied + 1, after_.rules);
  if (after_.rules == before) return error;
  auth::WriteChangedRows(*before, *after_.rules, [this](std::string key, std::string value) {
    WriteMeta(std::move(key), std::move(value));
  });
  if (change.kind != auth::Change::Kind::kTick) {
    audit_.push_back(fmt::format("{} {} (entry {}, auth revision {})",
                                 auth::Describe(proposed_->actor), auth::Describe(change),
                                 after_.rules->index.value(), after_.rules->revision));
  }
  return Error::kNone;
}

Error BatchWriter::Run(const MirrorOp& op, CommandResult& out) {
  if (!IsAttached(after_.attachment) || !IsReadable(after_.attachment) ||
      !FollowWithoutGap(after_.revision, op.rows)) {
    return Error::kAttached;
  }
  for (const MirrorRow& row : op.rows) {
    if (row.sub == 0) FinishRevision();
    Add(RecordOf(row));
  }
  FinishRevision();
  return op.compaction == 0 ? Error::kNone : Run(CompactOp{op.compaction}, out);
}

Error BatchWriter::Run(const AttachOp& op, CommandResult& out) {
  const Attachment before = after_.attachment == nullptr ? Attachment() : *after_.attachment;
  if (before.mode >= AttachMode::kOwn ||
      (before.mode == AttachMode::kNone && after_.revision > 1)) {
    return Error::kAttached;
  }
  Attachment next = op.state;
  next.staged_revision = before.staged_revision;
  next.staged_sub = before.staged_sub;
  next.erased = before.erased;
  if (next.mode == AttachMode::kLoading) {
    Stage(op, next);
  } else if (before.mode == AttachMode::kLoading && next.mode != AttachMode::kDiverged) {
    EndLoad(op.revision, next);
  }
  if (next.mode == AttachMode::kOwn) {
    for (const Lease& lease : op.leases) Run(LeaseGrantOp{lease.id, lease.ttl}, out);
  }
  WriteMeta(std::string(kMetaAttachment), EncodeAttachment(next));
  after_.attachment = std::make_shared<const Attachment>(std::move(next));
  return Error::kNone;
}

// Staged rows are in the index and the engine, above the store's revision. An erased key's true
// deletion is unknown, so it gets a place that no row of etcd has, below the load's compaction.
void BatchWriter::Stage(const AttachOp& op, Attachment& next) {
  constexpr std::uint32_t kErasedSub = 1U << 31;
  for (const std::string& key : op.erase) {
    const Slot* const slot = Find(*tree_.root(), key);
    if (slot == nullptr || slot->record->tombstone()) continue;
    const RowId id{std::max(slot->record->mod_revision(), after_.revision + 1),
                   kErasedSub | next.erased++};
    if (id > slot->record->id()) Insert(Record::MakeTombstone(key, id));
  }
  for (const MirrorRow& row : op.rows) {
    const RowId id{row.revision, row.sub};
    if (id.main <= after_.revision || id <= RowId{next.staged_revision, next.staged_sub}) continue;
    next.staged_revision = id.main;
    next.staged_sub = id.sub;
    const Slot* const slot = Find(*tree_.root(), row.key);
    if (slot == nullptr || slot->record->id() < id) Insert(RecordOf(row));
  }
}

// The compaction gets no hash, as the rows that it released never arrived. Nor did its deletes.
void BatchWriter::EndLoad(Revision revision, Attachment& next) {
  loaded_ = after_.revision =
      std::max({after_.revision, revision, next.staged_revision, next.staged_compaction});
  if (next.staged_compaction > std::max<Revision>(after_.compact_revision, 0)) {
    after_.compact_revision = next.staged_compaction;
    WriteMeta(std::string(kMetaCompact), EncodeRevision(after_.compact_revision));
  }
  if (!COPPICE_MUTANT(kSkipDeleteFloor)) {
    after_.deletes.floor = std::max(after_.deletes.floor, after_.compact_revision);
  }
  meta_.push_back(after_.deletes.Row(after_.compact_revision, after_.revision));
  next.staged_revision = next.staged_compaction = 0;
  next.staged_sub = 0;
}

ReadState BatchWriter::state() const {
  return {.root = tree_.root(),
          .revision = after_.revision + (running_.empty() ? 0 : 1),
          .compact_revision = std::max<Revision>(after_.compact_revision, 0),
          .rows = RowSource(engine_, &rows_),
          .leases = leases_.root(),
          .recalls = &recalls_};
}

RowId BatchWriter::NextId() const {
  return {after_.revision + 1, static_cast<std::uint32_t>(running_.size())};
}

// Returns the key's record before.
const Record* BatchWriter::Insert(const RecordPtr& record) {
  // Later operations of the batch may read the row of a put, but never that of a tombstone.
  if (!large() || !record->tombstone()) rows_.push_back(RowWrite(*record, buffers_.Take()));
  after_.deletes.tombstones += record->tombstone() ? 1 : 0;
  row_count_ += 1 + record->encoded_size() / kRowBytes;
  const Record* const before = tree_.Put(record);
  leases_.KeyChanged(before, *record);
  return before;
}

void BatchWriter::Add(RecordPtr record) {
  const Record* const before = Insert(record);
  RecordPtr prev;
  if (before != nullptr && before->mod_revision() == record->mod_revision()) {
    // Written by this very transaction: watchers are told of the state before it.
    prev = running_[before->id().sub].prev;
  } else if (before != nullptr && !before->tombstone()) {
    prev = RecordPtr::Share(before);
  }
  running_.push_back({std::move(record), std::move(prev)});
  if (COPPICE_MUTANT(kHalfTransaction) && running_.size() == 2) FinishRevision();
}

// Worked out beforehand, as what does not fit must not be in memory for a moment either.
void BatchWriter::Range(const RangeOp& op, RangeResult& out) {
  if (!wanted_ || dropped_) return;
  const std::uint64_t most = BytesReturned(*tree_.root(), op);
  if (!Keeps(most)) return;
  ReadRange(state(), op, out);
  result_bytes_left_ += most - std::min<std::uint64_t>(most, out.kvs.size());
}

void BatchWriter::Put(const PutOp& op, PutResult& out) {
  const Slot* slot = Find(*tree_.root(), op.key);
  const Record* before = slot == nullptr || slot->record->tombstone() ? nullptr : slot->record;
  Record::Fields fields;
  fields.key = op.key;
  // One that is to stay was checked to exist before the transaction began. If that has deleted it
  // itself, nothing stays.
  if (!op.ignore_value) fields.value = op.value;
  fields.id = NextId();
  fields.create = fields.id.main;
  fields.version = 1;
  fields.lease = op.lease;
  if (before != nullptr) {
    fields.create = before->create_revision();
    fields.version = before->version() + 1;
  }
  const bool returned = before != nullptr && op.prev_kv && Keeps(before->encoded_size());
  RecordPtr loaded;
  if (returned || (before != nullptr && op.ignore_value)) {
    const Record& whole = *WithValue(state(), *before, loaded);
    if (returned) out.prev_kv = whole.encoded();
    if (op.ignore_value) fields.value = whole.value();
  }
  if (op.ignore_lease) fields.lease = before == nullptr ? 0 : before->lease();
  Add(Record::Make(fields));
  out.revision = fields.id.main;
}

void BatchWriter::Delete(const DeleteOp& op, DeleteResult& out) {
  out.deleted = 0;
  std::vector<const Record*> doomed;  // valid until the batch ends
  for (bool more = !op.range.Empty(); more; more = doomed.size() == kDeleteGroup) {
    Iterator it = Iterator::Live(*tree_.root());
    it.Seek(doomed.empty() ? std::string_view(op.range.begin) : doomed.back()->key());
    doomed.clear();
    for (; doomed.size() < kDeleteGroup && it.valid() && !Beyond(op.range, it.key()); it.Next()) {
      doomed.push_back(it.slot().record);
    }
    for (const Record* record : doomed) {
      if (op.prev_kv && Keeps(FramedSize(*record))) {
        RecordPtr loaded;
        AppendFramed(out.prev_kvs, kPrevKvsTag, WithValue(state(), *record, loaded)->encoded());
      }
      DeleteKey(record->key());
    }
    out.deleted += std::ssize(doomed);
  }
  out.revision = after_.revision + (running_.empty() ? 0 : 1);
}

void BatchWriter::FinishRevision() {
  if (running_.empty()) return;
  auto batch = std::make_shared<EventBatch>();
  batch->revision = ++after_.revision;
  // The estimate in DeleteKey may have been far too high.
  if (running_.capacity() / 2 > running_.size()) running_.shrink_to_fit();
  batch->events.swap(running_);
  batch->bytes = sizeof(EventBatch);
  for (Event& event : batch->events) {
    // As etcd: what creates a key has none before it, though the transaction may have deleted one.
    if (Creates(*event.record)) event.prev = nullptr;
    batch->bytes += sizeof(Event) + event.record->footprint();
    if (event.prev == nullptr) continue;
    batch->bytes += event.prev->footprint();
    batch->lacks_values = batch->lacks_values || !event.prev->has_value();
  }
  events_.push_back(discarded_.Share(std::move(batch)));
}

std::vector<KvEngine::Write> BatchWriter::TakeWrites() {
  after_.stamps.Finish(after_.applied, meta_);
  if (large()) rows_ = std::vector<KvEngine::Write>();
  std::move(meta_.begin(), meta_.end(), std::back_inserter(rows_));
  return std::move(rows_);
}

}  // namespace coppice::mvcc
