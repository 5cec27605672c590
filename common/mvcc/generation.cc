#include "common/mvcc/generation.h"

#include <algorithm>
#include <utility>

#include "common/auth/rows.h"
#include "common/mvcc/large_batch.h"
#include "common/mvcc/leases.h"
#include "common/mvcc/load/row_loader.h"
#include "common/mvcc/meta.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/rows.h"
#include "common/mvcc/write_behind_engine.h"
#include "common/mvcc_types/attach_codec.h"

namespace coppice::mvcc {
namespace {

using Family = KvEngine::Family;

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
  if (options.write_behind) from = std::make_unique<WriteBehindEngine>(std::move(from));
  auto loaded = std::make_unique<GenerationImpl>(std::move(from), options);
  COPPICE_RETURN_IF_ERROR(CheckFormat(*loaded->engine));
  COPPICE_RETURN_IF_ERROR(LoadMeta(*loaded));
  COPPICE_RETURN_IF_ERROR(loaded->state.stamps.Load(*loaded->engine));
  COPPICE_RETURN_IF_ERROR(loaded->deletes.Load(*loaded->engine));
  COPPICE_ASSIGN_OR_RETURN(loaded->state.rules,
                           auth::LoadRules([&](auto prefix, const auto& visit) {
                             return loaded->ScanMeta(prefix, visit);
                           }));
  LoadProgress unobserved;
  COPPICE_RETURN_IF_ERROR(
      LoadRows(*loaded, options.Current(), progress != nullptr ? *progress : unobserved));
  loaded->state.deletes = loaded->deletes.FinishLoad(loaded->state.compact_revision);
  loaded->ring.Reset(loaded->state.revision + 1);
  return loaded;
}

MemoryUse GenerationImpl::Memory() const {
  return MemoryWith(tree.footprint(), leases.footprint(), Total(*tree.root()), 0);
}

MemoryUse GenerationImpl::MemoryWith(const Footprint& of_keys, const Footprint& of_leases,
                                     const Rank& total, std::uint64_t unattached) const {
  ReadView view;
  view.leases = leases.root();
  const auto lease_count = static_cast<std::uint64_t>(LeaseCount(view));
  MemoryUse use;
  use.keys = static_cast<std::uint64_t>(total.live);
  use.index = of_keys.index + total.bytes / kRowBytesPerIndexByte + of_leases.index +
              of_leases.values + kLessorBytes * lease_count;
  use.values = of_keys.values;
  if (use.keys == 0) return use;
  use.leased_keys =
      static_cast<std::uint64_t>(Total(*leases.root()).live) - lease_count + unattached;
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
      options.memory, use, options.fragmented_bytes == nullptr ? 0 : options.fragmented_bytes(),
      options.watch_bytes == nullptr ? 0 : options.watch_bytes->used());
  ValueBudget budget = options.values;
  if (use.values <= room) return budget;
  // The budget counts the values' own bytes, without the allocator's rounding.
  const double kept = static_cast<double>(room) / static_cast<double>(use.values);
  budget.bytes = std::min(
      budget.bytes, static_cast<std::uint64_t>(kept * static_cast<double>(tree.held().bytes)));
  return budget;
}

Status GenerationImpl::Write(std::vector<KvEngine::Write>& writes, bool behind) {
  std::size_t bytes = 0;
  std::uint64_t history = 0;
  for (const KvEngine::Write& write : writes) {
    if (write.family == Family::kRev && !write.erase) {
      history += write.value.size() - sizeof(RowType) + kQuotaRowBytes;
    }
    bytes += write.key.size() + write.value.size() + kWriteOverhead;
  }
  COPPICE_RETURN_IF_ERROR(behind ? engine->Enqueue(writes) : engine->Apply(writes));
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
