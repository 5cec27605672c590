#include "common/mvcc/generation.h"

#include <algorithm>
#include <array>
#include <utility>

#include "common/auth/rows.h"
#include "common/mvcc/attach_codec.h"
#include "common/mvcc/large_batch.h"
#include "common/mvcc/leases.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/rows.h"

namespace coppice::mvcc {
namespace {

using Family = KvEngine::Family;

constexpr std::size_t kLoadGroup = 32;
constexpr std::size_t kLoadBatch = 4096;
constexpr std::size_t kLoadBytes = 2U << 20;  // of one
// What a row costs in the engine's memory besides its key and value.
constexpr std::size_t kWriteOverhead = 32;
// RocksDB keeps an index entry of up to 32 bytes in memory for each block of 16 KiB. It has no
// filters.
constexpr std::uint64_t kRowBytesPerIndexByte = 512;
// Of a lease in the leader's lessor: its record, a map node and its places in two queues.
constexpr std::uint64_t kLessorBytes = 224;

Status Damaged(std::string_view what) {
  return MakeStatus(StatusCode::kDataLoss, "store: " + std::string(what));
}

Status LoadMeta(GenerationImpl& generation) {
  AppliedState& state = generation.state;
  std::string bytes;
  AppliedMark mark;
  Status status = generation.engine->Get(Family::kMeta, kMetaApplied, bytes);
  if (status.ok() && !DecodeApplied(bytes, mark)) return Damaged("bad applied mark");
  if (!status.ok() && status.code() != StatusCode::kNotFound) return status;
  state.applied = mark.applied;
  state.term = mark.term;
  state.revision = mark.revision;
  generation.flushed = mark.applied.value();

  status = generation.engine->Get(Family::kMeta, kMetaCompact, bytes);
  if (status.ok() && !DecodeRevision(bytes, state.compact_revision)) {
    return Damaged("bad compact revision");
  }
  if (!status.ok() && status.code() != StatusCode::kNotFound) return status;

  status = generation.engine->Get(Family::kMeta, kMetaAttachment, bytes);
  if (status.ok()) {
    Attachment attachment;
    if (!DecodeAttachment(bytes, attachment)) return Damaged("bad attachment");
    state.attachment = std::make_shared<const Attachment>(std::move(attachment));
  }
  if (!status.ok() && status.code() != StatusCode::kNotFound) return status;

  bool good = true;
  COPPICE_RETURN_IF_ERROR(generation.ScanMeta(kMetaAlarms, [&](std::string_view key, auto) {
    AlarmType type{};
    NodeId member;
    good = good && ParseAlarmKey(key, type, member);
    state.alarms.insert({type, member});
  }));
  if (!good) return Damaged("bad alarm");

  COPPICE_RETURN_IF_ERROR(
      generation.ScanMeta(kMetaLeases, [&](std::string_view key, std::string_view value) {
        Lease lease;
        good = good && ParseLeaseKey(key, lease.id) && DecodeLease(value, lease);
        if (good) generation.leases.Put(lease);
        generation.leases.Settle();
      }));
  return good ? OkStatus() : Damaged("bad lease");
}

// Rows come in the order of their revisions, so their keys are all over the index. The walks to a
// group of them wait for memory together.
void PutGroup(std::vector<RecordPtr>& group, Tree& tree) {
  std::array<std::string_view, kLoadGroup> keys;
  for (std::size_t i = 0; i < group.size(); ++i) keys[i] = group[i]->key();
  const std::span<const std::string_view> wanted(keys.data(), group.size());
  // Keys that ascend are mostly neighbors.
  if (!std::is_sorted(wanted.begin(), wanted.end())) WarmForPut(*tree.root(), wanted);
  for (RecordPtr& record : group) tree.Put(std::move(record));
  group.clear();
  tree.Settle();  // what was replaced is still in the cache, and its memory serves the next group
}

// RowLoader builds the index from the engine's rows. If the index outgrows the memory limit and the
// options say to stop there, the loader only verifies and counts the remaining rows.
class RowLoader {
 public:
  RowLoader(GenerationImpl& generation, const StoreOptions& options, LoadProgress* progress)
      : generation_(generation), tree_(generation.tree), options_(options), progress_(progress) {}

  Status Run() {
    COPPICE_RETURN_IF_ERROR(generation_.engine->Scan(
        Family::kRev, "", "", [this](auto key, auto value) { return TakeRow(key, value); }));
    COPPICE_RETURN_IF_ERROR(failure_);
    generation_.history_bytes = history_bytes_;
    if (!too_large_) EndBatch();
    if (!too_large_ && leased_rows_ > 0) AttachKeys();
    if (too_large_) {
      return MakeStatus(kIndexTooLarge, DescribeLearnerShortage(options_.memory, Extrapolate()));
    }
    Garbage garbage;
    tree_.Commit(garbage);
    generation_.leases.Commit(garbage);
    tree_.Free(garbage);
    return OkStatus();
  }

 private:
  bool TakeRow(std::string_view key, std::string_view value) {
    RowId id;
    RecordPtr record;
    if (ParseRowKey(key, id)) record = ParseRow(id, value);
    const AppliedState& state = generation_.state;
    if (record == nullptr || (id.main > state.revision && IsReadable(state.attachment))) {
      failure_ = Damaged("bad row at revision " + std::to_string(id.main));
      return false;
    }
    ++rows_;
    history_bytes_ += record->encoded_size() + kQuotaRowBytes;
    if (progress_ != nullptr) {
      progress_->bytes.store(history_bytes_, std::memory_order_relaxed);
      if (progress_->canceled) {
        failure_ = MakeStatus(StatusCode::kCancelled, "store: loading was canceled");
        return false;
      }
    }
    if (too_large_) return true;
    indexed_rows_ = rows_;
    if (record->lease() != 0) ++leased_rows_;
    group_.push_back(std::move(record));
    if (group_.size() == kLoadGroup) PutGroup(group_, tree_);
    batch_bytes_ += value.size();
    if (rows_ % kLoadBatch == 0 || batch_bytes_ >= kLoadBytes) EndBatch();
    return true;
  }

  void EndBatch() {
    batch_bytes_ = 0;
    PutGroup(group_, tree_);
    MemoryUse use = generation_.Memory();
    CheckSize(use);
    // Values leave room for AttachKeys, which takes about as much again for a key with a lease.
    if (leased_rows_ > 0) use.index += use.index / rows_ * leased_rows_;
    const ValueBudget budget = generation_.BudgetOfValues(options_, use);
    if (generation_.hand.Advance(tree_, budget, SIZE_MAX)) tree_.Settle();
  }

  // Which keys belong to a lease follows from their newest records.
  void AttachKeys() {
    std::size_t attached = 0;
    Iterator at(*tree_.root());
    for (at.Seek(""); at.valid() && !too_large_; at.Next()) {
      if (at.slot().record->lease() == 0) continue;
      generation_.leases.KeyChanged(nullptr, *at.slot().record);
      if (++attached % kLoadBatch != 0) continue;
      generation_.leases.Settle();
      CheckSize(generation_.Memory());
    }
  }

  void CheckSize(const MemoryUse& use) {
    too_large_ = options_.stops_at_memory_limit && !MayLoad(options_.memory, use);
  }

  // Assumes that the rows which were left out are like the others.
  MemoryUse Extrapolate() const {
    MemoryUse use = generation_.Memory();
    if (indexed_rows_ == 0) return use;
    const double factor = static_cast<double>(rows_) / static_cast<double>(indexed_rows_);
    use.index = static_cast<std::uint64_t>(factor * static_cast<double>(use.index));
    use.keys = static_cast<std::uint64_t>(factor * static_cast<double>(use.keys));
    return use;
  }

  GenerationImpl& generation_;
  Tree& tree_;
  const StoreOptions& options_;
  LoadProgress* const progress_;
  std::vector<RecordPtr> group_;
  std::uint64_t rows_ = 0;
  std::uint64_t history_bytes_ = 0;
  std::uint64_t indexed_rows_ = 0;
  std::uint64_t leased_rows_ = 0;  // of those that are indexed
  std::size_t batch_bytes_ = 0;
  bool too_large_ = false;
  Status failure_;
};

}  // namespace

Status CheckFormat(KvEngine& engine) {
  std::string version;
  const Status status = engine.Get(Family::kMeta, kMetaFormat, version);
  const std::string ours = std::to_string(kFormatVersion);
  if (status.ok()) {
    for (int known = kFormatVersion; known <= kFormatVersionMax; ++known) {
      if (version == std::to_string(known)) return OkStatus();
    }
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "store: format " + version + " is not one that this release reads (1 to " +
                          std::to_string(kFormatVersionMax) +
                          "); run the release that wrote it, or a newer one");
  }
  if (status.code() != StatusCode::kNotFound) return status;
  bool empty = true;
  for (const Family family : {Family::kMeta, Family::kRev}) {
    COPPICE_RETURN_IF_ERROR(engine.Scan(family, "", "", [&empty](auto, auto) {
      empty = false;
      return false;
    }));
  }
  if (!empty) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "store: the directory holds data that is not a coppice store");
  }
  return engine.Apply(
      std::vector<KvEngine::Write>{{Family::kMeta, std::string(kMetaFormat), ours}});
}

StatusOr<std::unique_ptr<GenerationImpl>> GenerationImpl::Load(std::unique_ptr<KvEngine> from,
                                                               const StoreOptions& options,
                                                               LoadProgress* progress) {
  auto loaded = std::make_unique<GenerationImpl>(std::move(from), options);
  COPPICE_RETURN_IF_ERROR(CheckFormat(*loaded->engine));
  COPPICE_RETURN_IF_ERROR(LoadMeta(*loaded));
  COPPICE_ASSIGN_OR_RETURN(loaded->state.rules,
                           auth::LoadRules([&](auto prefix, const auto& visit) {
                             return loaded->ScanMeta(prefix, visit);
                           }));
  COPPICE_RETURN_IF_ERROR(RowLoader(*loaded, options, progress).Run());
  loaded->ring.Reset(loaded->state.revision + 1);
  return loaded;
}

MemoryUse GenerationImpl::Memory() const {
  const Footprint& of_keys = tree.footprint();
  const Footprint& of_leases = leases.footprint();
  const Rank total = Total(*tree.root());
  ReadView view;
  view.leases = leases.root();
  const auto lease_count = static_cast<std::uint64_t>(LeaseCount(view));
  MemoryUse use;
  use.keys = static_cast<std::uint64_t>(total.live);
  use.index = of_keys.index + total.bytes / kRowBytesPerIndexByte + of_leases.index +
              of_leases.values + kLessorBytes * lease_count;
  use.values = of_keys.values;
  if (use.keys == 0) return use;
  use.leased_keys = static_cast<std::uint64_t>(Total(*leases.root()).live) - lease_count;
  // A leased key also leaves the lease index, whose list of garbage is then appended to the other.
  const std::uint64_t detaching = of_leases.nodes + 3 * sizeof(void*) * use.leased_keys;
  use.key_delete_cost = (of_keys.nodes + of_keys.deletion + detaching) / use.keys;
  use.old_key_delete_cost = (of_keys.nodes + of_keys.old_deletion) / use.keys;
  use.tombstone_size = of_keys.tombstones / use.keys;
  return use;
}

ValueBudget GenerationImpl::BudgetOfValues(const StoreOptions& options,
                                           const MemoryUse& use) const {
  const std::uint64_t room = RoomForValues(
      options.memory, use, options.fragmented_bytes == nullptr ? 0 : options.fragmented_bytes());
  ValueBudget budget = options.values;
  if (use.values <= room) return budget;
  // The budget counts the values' own bytes, without the allocator's rounding.
  const double kept = static_cast<double>(room) / static_cast<double>(use.values);
  budget.bytes = std::min(
      budget.bytes, static_cast<std::uint64_t>(kept * static_cast<double>(tree.held().bytes)));
  return budget;
}

Status GenerationImpl::Write(const std::vector<KvEngine::Write>& writes) {
  COPPICE_RETURN_IF_ERROR(engine->Apply(writes));
  std::size_t bytes = 0;
  std::uint64_t history = 0;
  for (const KvEngine::Write& write : writes) {
    if (write.family == Family::kRev && !write.erase) {
      history += write.value.size() - sizeof(RowType) + kQuotaRowBytes;
    }
    bytes += write.key.size() + write.value.size() + kWriteOverhead;
  }
  unflushed_bytes += bytes;
  history_bytes += history;
  return OkStatus();
}

Status GenerationImpl::Write(const LargeBatch& batch) {
  bool durable = false;
  COPPICE_RETURN_IF_ERROR(engine->ApplyLarge(batch, durable));
  if (!durable) unflushed_bytes += StoredRowBytes(batch.rows(), batch.record_bytes());
  history_bytes += batch.record_bytes() + kQuotaRowBytes * batch.rows();
  return OkStatus();
}

Status GenerationImpl::Flush(Index applied, Status (KvEngine::*flush)()) {
  const std::size_t bytes = unflushed_bytes.load();
  COPPICE_RETURN_IF_ERROR((*engine.*flush)());
  std::uint64_t before = flushed.load();
  while (before < applied.value() && !flushed.compare_exchange_weak(before, applied.value())) {
  }
  unflushed_bytes -= std::min(bytes, unflushed_bytes.load());
  return OkStatus();
}

Status GenerationImpl::ScanMeta(
    std::string_view prefix,
    const std::function<void(std::string_view, std::string_view)>& visit) const {
  return engine->Scan(Family::kMeta, prefix, "", [&](std::string_view key, std::string_view value) {
    if (!key.starts_with(prefix)) return false;
    visit(key, value);
    return true;
  });
}

std::shared_ptr<GenerationImpl> Retired::Share(std::unique_ptr<GenerationImpl> generation) const {
  const auto retire = [list = list_](GenerationImpl* last) {
    std::unique_ptr<Generation> owned(last);
    const MutexLock lock(list->mutex);
    list->generations.push_back(std::move(owned));
    list->any = true;
  };
  return {generation.release(), retire};
}

std::unique_ptr<Generation> Retired::Take() const {
  if (!list_->any.load(std::memory_order_relaxed)) return nullptr;
  const MutexLock lock(list_->mutex);
  if (list_->generations.empty()) return nullptr;
  std::unique_ptr<Generation> taken = std::move(list_->generations.back());
  list_->generations.pop_back();
  list_->any = !list_->generations.empty();
  return taken;
}

}  // namespace coppice::mvcc
