#include "common/mvcc/load/row_loader.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <deque>
#include <utility>
#include <vector>

#include "common/base/crc32c.h"
#include "common/mvcc/load/key_table.h"
#include "common/mvcc/load/row_ranges.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/rows.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kLoadShards = 16;
// Bounds of the rows that a thread parses before it adds them to the shards.
constexpr std::size_t kLoadBatchRows = 1024;
constexpr std::size_t kLoadBatchBytes = 256U << 10;

// A thread holds a batch, the engine's blocks and an allocator cache.
LoadThreads LoadThreadsFor(const KvEngine& engine, const StoreOptions& options) {
  constexpr std::uint64_t kMemoryPerThread = 2U << 20;
  constexpr std::uint64_t kDiskBytesPerThread = 64U << 10;
  if (options.load_threads <= 1) return {};
  const auto count = std::min<std::uint64_t>({static_cast<std::uint64_t>(options.load_threads),
                                              options.memory.buffer_bytes / kMemoryPerThread,
                                              engine.DiskBytes() / kDiskBytesPerThread});
  return {std::clamp<std::size_t>(count, 1, kLoadShards), options.on_load_thread};
}

// RowLoader reads ranges of rows on several threads into key tables, and then builds the trees.
// The tables are sharded by a fixed hash, so a load on one thread is deterministic.
class RowLoader {
 public:
  RowLoader(GenerationImpl& generation, const StoreOptions& options, LoadProgress& progress)
      : generation_(generation),
        options_(options),
        progress_(progress),
        threads_(LoadThreadsFor(*generation.engine, options)),
        ranges_(generation.state.compact_revision, generation.state.revision),
        budget_(generation, options) {
    while (shards_.size() < kLoadShards) shards_.emplace_back(budget_, options.values.value_min);
  }

  Status Run() {
    if (options_.on_load != nullptr) options_.on_load();
    std::vector<Status> results(threads_.count);
    threads_.ForEach(results.size(), [&](std::size_t i) { results[i] = ReadRanges(); });
    for (const Status& result : results) COPPICE_RETURN_IF_ERROR(result);
    if (!too_large_ && !progress_.canceled) BuildTrees();
    if (progress_.canceled) return MakeStatus(StatusCode::kCancelled, "store: load canceled");
    if (!too_large_ && !Exceeds(generation_.Memory())) return OkStatus();
    const MemoryUse needed = too_large_ ? Extrapolate() : generation_.Memory();
    return MakeStatus(kIndexTooLarge, DescribeLearnerShortage(options_.memory, needed));
  }

 private:
  struct Shard {
    Shard(LoadBudget& budget, std::size_t value_min) : table(budget, value_min) {}
    Mutex mutex;
    KeyTable table ABSL_GUARDED_BY(mutex);
  };
  struct Batch {
    std::array<std::vector<RecordPtr>, kLoadShards> records;
    std::size_t rows = 0;
    std::uint64_t bytes = 0;  // as Store::HistoryBytes counts them
  };

  bool Stopped() const { return failed_ || progress_.canceled; }
  bool Exceeds(const MemoryUse& use) const {
    return options_.stops_at_memory_limit && !MayLoad(options_.memory, use);
  }

  Status ReadRanges() {
    Batch batch;
    Status status;
    while (auto range = ranges_.Take()) {
      if (!Stopped()) status = Read(*range, batch);
      if (!status.ok()) failed_ = true;
      ranges_.Finish();
    }
    AddBatch(batch);
    return status;
  }

  // It takes no snapshot, because releasing one makes RocksDB rewrite files of the last level.
  Status Read(const RowRanges::Range& whole, Batch& batch) {
    const AppliedState& state = generation_.state;
    RowRanges::Range own = whole;
    Status damage;
    const auto visit = [&](std::string_view key, std::string_view value) {
      if (!own.end.empty() && key >= own.end) return false;
      RowId id;
      RecordPtr record = ParseRowKey(key, id) ? ParseRow(id, value) : nullptr;
      if (record == nullptr || (id.main > state.revision && IsReadable(state.attachment))) {
        damage = MakeStatus(StatusCode::kDataLoss,
                            "store: bad row at revision " + std::to_string(id.main));
        return false;
      }
      if (record->tombstone()) generation_.deletes.CountLoaded(id.main);
      batch.bytes += record->encoded_size() + kQuotaRowBytes;
      const std::size_t shard = Crc32c(0, record->key()) % kLoadShards;
      batch.records[shard].push_back(std::move(record));
      if (++batch.rows < kLoadBatchRows && batch.bytes < kLoadBatchBytes) return true;
      AddBatch(batch);
      ranges_.Share(own, id.main);
      return !Stopped();
    };
    COPPICE_RETURN_IF_ERROR(
        generation_.engine->Scan(KvEngine::Family::kRev, whole.begin, whole.end, visit));
    return damage;
  }

  void AddBatch(Batch& batch) {
    if (!too_large_) {
      const ValueAmount limit = budget_.ValueLimit();
      const std::size_t first = batches_++;  // so that threads do not queue at the same shard
      for (std::size_t i = first; i < first + kLoadShards; ++i) {
        Shard& shard = shards_[i % kLoadShards];
        const MutexLock lock(shard.mutex);
        shard.table.Add(batch.records[i % kLoadShards]);
        shard.table.Evict(budget_.ValuesBeyond(limit));
      }
      indexed_rows_ += batch.rows;
      if (Exceeds(budget_.Least())) too_large_ = true;
    }
    for (auto& records : batch.records) records.clear();
    rows_ += std::exchange(batch.rows, 0);
    generation_.history_bytes += batch.bytes;
    progress_.bytes += std::exchange(batch.bytes, 0);
  }

  void BuildTrees() {
    const ValueAmount limit = budget_.ValueLimit();
    for (Shard& shard : shards_) {
      const MutexLock lock(shard.mutex);
      shard.table.Evict(budget_.ValuesBeyond(limit));
    }
    const int leaf_keys_min = budget_.LeafKeysMin();
    const bool any_leased = budget_.tally().leased_keys > 0;
    std::vector<SlotList> keys(kLoadShards);
    std::vector<SlotList> leased(kLoadShards);
    threads_.ForEach(kLoadShards, [&](std::size_t i) {
      Shard& shard = shards_[i];
      const MutexLock lock(shard.mutex);
      keys[i] = shard.table.TakeSlots();
      if (!any_leased) return;
      for (const Slot& slot : keys[i]) {
        if (slot.record->lease() == 0) continue;
        leased[i].push_back({LeaseIndex::KeyRecord(*slot.record).Release(), nullptr});
      }
    });
    generation_.tree.Adopt(
        BuildTree(std::move(keys), {leaf_keys_min, options_.values.value_min, threads_}));
    // The leases themselves go into the new tree too.
    SlotList& leases = leased.emplace_back();
    Iterator at(*generation_.leases.root());
    for (at.Seek(""); at.valid(); at.Next()) {
      leases.push_back({RecordPtr::Share(at.slot().record).Release(), nullptr});
    }
    generation_.leases.Adopt(
        BuildTree(std::move(leased), {.leaf_keys_min = leaf_keys_min, .threads = threads_}));
  }

  // Assumes that the rows which were left out are like the others.
  MemoryUse Extrapolate() const {
    MemoryUse use = budget_.Expected(kBuiltLeafKeysMin);
    if (indexed_rows_ == 0) return use;
    const double factor = static_cast<double>(rows_) / static_cast<double>(indexed_rows_);
    use.index = static_cast<std::uint64_t>(factor * static_cast<double>(use.index));
    use.keys = static_cast<std::uint64_t>(factor * static_cast<double>(use.keys));
    return use;
  }

  GenerationImpl& generation_;
  const StoreOptions& options_;
  LoadProgress& progress_;
  const LoadThreads threads_;
  RowRanges ranges_;
  LoadBudget budget_;
  std::deque<Shard> shards_;
  std::atomic<std::size_t> batches_{0};
  std::atomic<std::uint64_t> rows_{0};
  std::atomic<std::uint64_t> indexed_rows_{0};
  std::atomic<bool> too_large_{false};
  std::atomic<bool> failed_{false};
};

}  // namespace

Status LoadRows(GenerationImpl& generation, const StoreOptions& options, LoadProgress& progress) {
  return RowLoader(generation, options, progress).Run();
}

}  // namespace coppice::mvcc
