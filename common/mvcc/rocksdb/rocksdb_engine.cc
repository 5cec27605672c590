#include "common/mvcc/rocksdb/rocksdb_engine.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/mvcc/rocksdb/directory_sync.h"
#include "common/mvcc/rocksdb/engine_memory.h"
#include "common/mvcc/rocksdb/flush_thread.h"
#include "common/mvcc/rocksdb/garbage_collector.h"
#include "common/mvcc/rocksdb/large_write.h"
#include "common/mvcc/rocksdb/open_snapshots.h"
#include "common/mvcc/rocksdb/private_files.h"
#include "common/mvcc/rocksdb/reclaim.h"
#include "common/mvcc/rocksdb/rocksdb_activity.h"
#include "common/mvcc/rocksdb/rocksdb_checkpoint.h"
#include "common/mvcc/rocksdb/rocksdb_faults.h"
#include "common/mvcc/rocksdb/rocksdb_log.h"
#include "common/mvcc/rocksdb/rocksdb_merger.h"
#include "common/mvcc/rocksdb/rocksdb_options.h"
#include "common/mvcc/rocksdb/rocksdb_space.h"
#include "common/mvcc/rocksdb/rocksdb_threads.h"
#include "common/mvcc/rocksdb/space_keeper.h"
#include "common/mvcc/rocksdb/table_boundaries.h"
#include "common/mvcc/rocksdb/table_loader.h"
#include "rocksdb/convenience.h"
#include "rocksdb/db.h"
#include "rocksdb/options.h"
#include "rocksdb/write_batch.h"

namespace coppice::mvcc {
namespace {

constexpr std::size_t kKeptBatchBytes = 4U << 20;  // a larger write batch frees its buffer
constexpr std::size_t kIteratorBytes = 4U << 20;   // that a snapshot reads with one iterator
constexpr std::chrono::seconds kTryFlushTimeout{1};

rocksdb::Slice ToSlice(std::string_view s) {
  return {s.data(), s.size()};
}
std::string_view FromSlice(const rocksdb::Slice& s) {
  return {s.data(), s.size()};
}

Status ToStatus(const rocksdb::Status& status) {
  if (status.ok()) return OkStatus();
  StatusCode code = StatusCode::kInternal;
  if (status.IsNotFound()) {
    code = StatusCode::kNotFound;
  } else if (status.IsNoSpace() || TooManyFiles(status) || LacksRoom(status)) {
    code = StatusCode::kResourceExhausted;
  } else if (status.IsCorruption()) {
    code = StatusCode::kDataLoss;
  } else if (status.IsInvalidArgument()) {
    code = StatusCode::kFailedPrecondition;
  } else if (status.IsBusy() || status.IsTimedOut()) {
    code = StatusCode::kUnavailable;
  }
  return MakeStatus(code, "rocksdb: " + status.ToString());
}

// What a database stands on, and outlives it.
struct Disk {
  std::shared_ptr<CompactionSpace> compactions;
  std::optional<DiskReserve> reserve{};
  std::shared_ptr<FlushThread> flusher = std::make_shared<FlushThread>();
  std::shared_ptr<SpaceWait> space =
      std::make_shared<SpaceWait>(std::bind_front(&FlushThread::Interrupt, flusher));
  std::unique_ptr<rocksdb::Env> env = rocksdb::NewCompositeEnv(
      DeferDirectorySyncs(WaitForSpace(PrivateFiles(StoreFileSystem()), space, compactions)));
  std::shared_ptr<ActivityListener> activity = std::make_shared<ActivityListener>();
  std::shared_ptr<TableAligner> aligner = std::make_shared<TableAligner>();
};

using Handles = std::vector<rocksdb::ColumnFamilyHandle*>;  // default, rev, meta
using VisitRow = std::function<bool(std::string_view, std::string_view)>;

rocksdb::ColumnFamilyHandle* HandleOf(const Handles& handles, KvEngine::Family family) {
  return handles[1 + static_cast<std::size_t>(family)];
}

Status ScanRows(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, rocksdb::ReadOptions read,
                std::string_view begin, std::string_view end, const VisitRow& visit) {
  const rocksdb::Slice upper = ToSlice(end);
  if (!end.empty()) read.iterate_upper_bound = &upper;
  const std::unique_ptr<rocksdb::Iterator> it(db.NewIterator(read, &family));
  for (it->Seek(ToSlice(begin)); it->Valid(); it->Next()) {
    if (!visit(FromSlice(it->key()), FromSlice(it->value()))) break;
  }
  return ToStatus(it->status());
}

// By level, because listing the files would hold the database's lock for longer.
std::uint64_t TableFiles(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family) {
  std::uint64_t files = 0;
  for (int level = 0; level < db.NumberLevels(&family); ++level) {
    const std::string property =
        rocksdb::DB::Properties::kNumFilesAtLevelPrefix + std::to_string(level);
    std::string count;
    if (db.GetProperty(&family, property, &count))
      files += std::strtoull(count.c_str(), nullptr, 10);
  }
  return files;
}

// Scan returns ResourceExhausted once SpaceKeeper has canceled the snapshot.
class RocksDbSnapshot final : public KvSnapshot {
 public:
  RocksDbSnapshot(rocksdb::DB& db, const Handles& families, OpenSnapshots& snapshots)
      : db_(db), families_(families), snapshots_(snapshots), id_(snapshots.Open()) {}
  ~RocksDbSnapshot() override { snapshots_.Close(id_); }
  RocksDbSnapshot(const RocksDbSnapshot&) = delete;
  RocksDbSnapshot& operator=(const RocksDbSnapshot&) = delete;

  // An iterator keeps every file that it could read on the disk, so a long scan takes several.
  Status Scan(KvEngine::Family family, std::string_view begin, std::string_view end,
              const VisitRow& visit) const override {
    std::optional<std::string> next(begin);
    while (next) {
      const std::string from = *std::exchange(next, std::nullopt);
      COPPICE_ASSIGN_OR_RETURN(const OpenSnapshots::Snapshot snapshot, snapshots_.Find(id_));
      rocksdb::ReadOptions read;
      read.snapshot = snapshot.get();
      read.fill_cache = false;  // each row is read once
      std::size_t bytes = 0;
      const auto visit_some = [&](std::string_view key, std::string_view value) {
        if (bytes >= kIteratorBytes) next = key;
        bytes += key.size() + value.size();
        return !next && visit(key, value);
      };
      COPPICE_RETURN_IF_ERROR(
          ScanRows(db_, *HandleOf(families_, family), read, from, end, visit_some));
    }
    return snapshots_.Find(id_).status();
  }

 private:
  rocksdb::DB& db_;
  const Handles& families_;
  OpenSnapshots& snapshots_;
  const OpenSnapshots::Id id_;
};

class RocksDbEngine final : public KvEngine, public MeasuredEngine {
 public:
  RocksDbEngine(Disk disk, std::unique_ptr<rocksdb::DB> db, Handles families, EngineMemory memory)
      : disk_(std::move(disk)),
        memory_(std::move(memory)),
        db_(std::move(db)),
        families_(std::move(families)),
        no_background_work_(memory_.options().no_background_work) {
    disk_.space->Begin();
    write_.disableWAL = true;
    write_.no_slowdown = true;
    flush_.wait = true;
    flush_.allow_write_stall = no_background_work_;
    if (memory_.options().bulk_load) {
      loader_.emplace(*db_, *Handle(Family::kRev), memory_.options().write_buffer_bytes);
    }
    if (no_background_work_) return;
    disk_.aligner->Attach(*db_, *Handle(Family::kRev));
    collector_.emplace(
        GarbageCollector::Environment{*db_, *Handle(Family::kRev), *disk_.compactions, merging_,
                                      stop_compacting_},
        LargeTableBytes(memory_.options()));
    disk_.flusher->Start([this] { return FlushHere(); });
    keeper_.emplace(SpaceKeeper::Environment{*db_, *Handle(Family::kRev), *Handle(Family::kMeta),
                                             snapshots_, *disk_.compactions, *disk_.space,
                                             *disk_.flusher, *collector_, stop_compacting_},
                    disk_.reserve);
  }

  ~RocksDbEngine() override {
    stop_compacting_ = true;
    disk_.space->End();
    rocksdb::CancelAllBackgroundWork(db_.get(), /*wait=*/false);
    keeper_.reset();
    collector_.reset();
    disk_.aligner->Detach();
    disk_.flusher->Stop();
    for (auto* family : families_) db_->DestroyColumnFamilyHandle(family);
    db_->Close();
  }

  Status Apply(std::span<const Write> batch) override {
    batch_.Clear();
    std::uint64_t erased = 0;
    for (const Write& write : batch) {
      if (write.erase && write.family == Family::kRev) ++erased;
      if (IsForLoader(write)) continue;
      const rocksdb::Status status = write.erase
                                         ? batch_.Delete(Handle(write.family), write.key)
                                         : batch_.Put(Handle(write.family), write.key, write.value);
      if (!status.ok()) return ToStatus(status);
    }
    const Status written = WriteToMemtables(erased);
    // Last, because a batch that the memtables refuse is repeated.
    return written.ok() && loader_ ? Load(batch) : written;
  }

  Status ApplyLarge(const LargeBatch& batch, bool& flushed) override {
    const LargeWrite write(*db_, *Handle(Family::kRev), *Handle(Family::kMeta), disk_.compactions,
                           batch);
    if (write.PrefersMemory(memory_.write_buffer_bytes(), disk_.space->waiting())) {
      COPPICE_RETURN_IF_ERROR(ToStatus(write.FillWriteBatch(batch_)));
      return WriteToMemtables(0);
    }
    COPPICE_RETURN_IF_ERROR(Apply(std::vector{write.Anchor()}));
    COPPICE_RETURN_IF_ERROR(FlushAndWait());
    flushed = true;
    return ToStatus(write.Ingest());
  }

  Status WriteToMemtables(std::uint64_t erased) {
    memory_.FollowLimit();
    const rocksdb::Status status = db_->Write(write_, &batch_);
    if (batch_.GetDataSize() > kKeptBatchBytes) batch_ = rocksdb::WriteBatch();
    if (erased > 0 && status.ok()) disk_.activity->RowsErased(erased);
    if (!status.IsIncomplete()) return ToStatus(status);
    // Flushes and compactions that have to come first may themselves wait for space or descriptors.
    if (disk_.space->waiting()) {
      return MakeStatus(StatusCode::kResourceExhausted,
                        "rocksdb: what came before waits: " + disk_.space->reason());
    }
    return MakeStatus(StatusCode::kUnavailable,
                      "rocksdb: it stalls until it has flushed or compacted what it holds");
  }

  bool Stalled() const override { return WritesStopped() && !disk_.space->waiting(); }

  bool WritesStopped() const {
    std::uint64_t stopped = 0;
    return db_->GetIntProperty(rocksdb::DB::Properties::kIsWriteStopped, &stopped) && stopped != 0;
  }

  Status Get(Family family, std::string_view key, std::string& value) const override {
    NoteRead(family);
    rocksdb::PinnableSlice slice;
    const rocksdb::Status status = db_->Get(read_, Handle(family), ToSlice(key), &slice);
    if (status.ok()) value = FromSlice(slice);
    return ToStatus(status);
  }

  Status Scan(Family family, std::string_view begin, std::string_view end,
              const std::function<bool(std::string_view, std::string_view)>& visit) const override {
    NoteRead(family);
    rocksdb::ReadOptions read = read_;
    // Before the first write, scans build the index and read each row once.
    read.fill_cache = db_->GetLatestSequenceNumber() != opened_at_;
    return ScanRows(*db_, *Handle(family), read, begin, end, visit);
  }

  void ScanWhileCheap(std::string_view begin, const VisitRow& visit) const override {
    NoteRead(Family::kRev);
    rocksdb::ReadOptions read = read_;
    read.max_skippable_internal_keys = 8;  // between two rows; about the cost of a Get
    (void)ScanRows(*db_, *Handle(Family::kRev), read, begin, "", visit);
  }

  std::unique_ptr<KvSnapshot> TakeSnapshot() const override {
    return std::make_unique<RocksDbSnapshot>(*db_, families_, snapshots_);
  }

  Status TryFlush() override {
    return no_background_work_ ? Flush() : disk_.flusher->Flush(kTryFlushTimeout);
  }

  Status Flush() override {
    if (loader_) COPPICE_RETURN_IF_ERROR(ToStatus(loader_->Ingest()));
    COPPICE_RETURN_IF_ERROR(FlushAndWait());
    // What is flushed stays so, whatever becomes of the merges; the next flush tries them again.
    if (const Status status = MergeTables(); !status.ok()) {
      COPPICE_LOG(kError, "cannot merge the store's small SST files: {}", MessageOf(status));
    }
    if (collector_) collector_->Poll();
    return OkStatus();
  }

  Status Defragment() override {
    const std::lock_guard lock(merging_);
    if (keeper_ && !disk_.compactions->Spares(DiskBytes())) return CompactInParts(*keeper_);
    COPPICE_RETURN_IF_ERROR(FlushAndWait());
    rocksdb::Status status =
        MergeAllTables(*db_, *Handle(Family::kRev), *disk_.compactions, stop_compacting_);
    if (TakenByAnother(status)) {
      rocksdb::CompactRangeOptions compact;
      compact.canceled = &stop_compacting_;
      compact.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
      status = db_->CompactRange(compact, Handle(Family::kRev), nullptr, nullptr);
    }
    return keeper_ && LacksRoom(status) ? CompactInParts(*keeper_) : ToStatus(status);
  }

  void StopCompacting() override {
    stop_compacting_ = true;
    disk_.space->End();
  }

  std::uint64_t DiskBytes() const override {
    std::uint64_t total = 0;
    for (auto* family : families_) {
      for (const auto* property : {"rocksdb.live-sst-files-size", "rocksdb.live-blob-file-size",
                                   "rocksdb.cur-size-all-mem-tables"}) {
        std::uint64_t bytes = 0;
        if (db_->GetIntProperty(family, property, &bytes)) total += bytes;
      }
    }
    return total;
  }

  EngineFigures TakeFigures() override {
    using Properties = rocksdb::DB::Properties;
    EngineFigures figures;
    db_->GetAggregatedIntProperty(Properties::kCurSizeAllMemTables, &figures.memtable_bytes);
    db_->GetAggregatedIntProperty(Properties::kEstimatePendingCompactionBytes,
                                  &figures.pending_compaction_bytes);
    for (auto* family : families_) figures.table_files += TableFiles(*db_, *family);
    figures.block_cache_bytes = memory_.cache()->GetUsage();
    figures.stalled = WritesStopped();
    figures.activity = disk_.activity->Take();
    return figures;
  }

  void ReleaseMemory() override {
    memory_.FollowLimit();
    batch_ = rocksdb::WriteBatch();
    if (!rows_read_.exchange(false, std::memory_order_relaxed))
      memory_.cache()->EraseUnRefEntries();
  }

  std::string FileFormat() const override { return std::string(kRocksDbFileFormat); }

  StatusOr<std::unique_ptr<Checkpoint>> TakeCheckpoint() override {
    return LinkCheckpoint(*db_, std::bind_front(&CompactionSpace::FreeBytes, disk_.compactions),
                          [this] { return Flush(); });
  }

  // VerifyChecksum skips the blob files of early releases. Reading a value checks its checksum.
  Status VerifyChecksums() const override {
    COPPICE_RETURN_IF_ERROR(ToStatus(db_->VerifyChecksum()));
    for (const Family family : {Family::kRev, Family::kMeta}) {
      std::uint64_t blob_files = 0;
      db_->GetIntProperty(Handle(family), rocksdb::DB::Properties::kNumBlobFiles, &blob_files);
      if (blob_files == 0) continue;
      COPPICE_RETURN_IF_ERROR(Scan(family, "", "", [](auto, auto) { return true; }));
    }
    return OkStatus();
  }

 private:
  // It checks first, so that concurrent readers do not contend for the cache line.
  void NoteRead(Family family) const {
    if (family == Family::kRev && !rows_read_.load(std::memory_order_relaxed)) {
      rows_read_.store(true, std::memory_order_relaxed);
    }
  }

  bool IsForLoader(const Write& write) const {
    return loader_ && write.family == Family::kRev && !write.erase;
  }

  Status Load(std::span<const Write> batch) {
    for (const Write& write : batch) {
      if (!IsForLoader(write)) continue;
      COPPICE_RETURN_IF_ERROR(ToStatus(loader_->Add(write.key, write.value)));
    }
    return OkStatus();
  }

  Status FlushAndWait() {
    return no_background_work_ ? FlushHere() : disk_.flusher->Flush(std::nullopt);
  }

  // All families are named: with atomic_flush only those that are get flushed together.
  Status FlushHere() { return ToStatus(db_->Flush(flush_, families_)); }

  Status CompactInParts(SpaceKeeper& keeper) const {
    const Reclaimed result = keeper.ReclaimNow();
    if (!result.status.ok() || result.needed_bytes == 0) return ToStatus(result.status);
    return MakeStatus(
        StatusCode::kResourceExhausted,
        fmt::format("coppice: defragmentation needs {} MiB of free disk space to "
                    "finish, and has {}: free some, or delete more keys and compact",
                    (result.needed_bytes >> 20) + 1, disk_.compactions->FreeBytes() >> 20));
  }

  Status MergeTables() {
    const std::unique_lock lock(merging_, std::try_to_lock);
    if (!lock) return OkStatus();
    for (auto* family : families_) {
      COPPICE_RETURN_IF_ERROR(ToStatus(MergeSmallTables(*db_, *family, *disk_.compactions,
                                                        no_background_work_, stop_compacting_)));
    }
    return OkStatus();
  }

  rocksdb::ColumnFamilyHandle* Handle(Family family) const { return HandleOf(families_, family); }

  const Disk disk_;
  EngineMemory memory_;
  const std::unique_ptr<rocksdb::DB> db_;
  const Handles families_;
  mutable OpenSnapshots snapshots_{*db_};
  const rocksdb::SequenceNumber opened_at_ = db_->GetLatestSequenceNumber();
  rocksdb::WriteOptions write_;
  rocksdb::ReadOptions read_;
  rocksdb::FlushOptions flush_;
  rocksdb::WriteBatch batch_;  // of the writer; keeps its buffer
  const bool no_background_work_;
  std::atomic<bool> stop_compacting_{false};
  mutable std::atomic<bool> rows_read_{false};  // since the last ReleaseMemory
  std::mutex merging_;                          // held while merging, collecting or defragmenting
  std::optional<GarbageCollector> collector_;   // none without background work
  std::optional<TableLoader> loader_;           // only for a bulk load
  std::optional<SpaceKeeper> keeper_;           // none without background work
};

}  // namespace

Compression CompressionNamed(std::string_view name) {
  if (name == "none") return Compression::kNone;
  COPPICE_CHECK(name == "lz4" || name == "zstd", "flags accept no other compression");
  return name == "lz4" ? Compression::kLz4 : Compression::kZstd;
}

RocksDbOptions ServerOptions(std::string_view compression, const MemoryPlan& memory) {
  RocksDbOptions options;
  options.compression = CompressionNamed(compression);
  options.write_buffer_bytes = memory.buffer_bytes;
  options.block_cache_bytes = memory.block_cache_bytes;
  options.memory = memory;
  options.keeps_reserve = true;
  return options;
}

StatusOr<std::unique_ptr<KvEngine>> OpenRocksDb(const std::string& path,
                                                const RocksDbOptions& options) {
  if (options.keeps_reserve) COPPICE_RETURN_IF_ERROR(StartRocksDbThreads());
  RemoveCheckpoints(path);
  EngineMemory memory(options);
  std::vector<rocksdb::ColumnFamilyHandle*> handles;
  rocksdb::DB* db = nullptr;
  const auto free = [&](bool as_root) {
    return options.free_space ? options.free_space : FreeSpaceOf(path, as_root);
  };
  Disk disk{std::make_shared<CompactionSpace>(free(geteuid() == 0))};
  // By the lower figure, since the root of a user namespace has no blocks of its own.
  if (options.keeps_reserve) disk.reserve.emplace(path, free(false)).BeforeOpen();
  // RocksDB would make it too, but logs an error that it was not there.
  rocksdb::Status status = disk.env->CreateDirIfMissing(path);
  if (status.ok()) {
    rocksdb::DBOptions db_options = DbOptions(options, *disk.env);
    db_options.write_buffer_manager = memory.memtables();
    db_options.listeners.push_back(disk.activity);
    db_options.listeners.push_back(disk.compactions);
    status = rocksdb::DB::Open(
        db_options, path, Families(memory.options(), memory.cache(), disk.aligner), &handles, &db);
    if (status.ok()) RemoveStagedTables(path).PermitUncheckedError();
    if (disk.reserve) disk.reserve->Adjust();
  }
  // Its lock comes back as one as well.
  if (status.IsIOError() && !status.IsNoSpace()) {
    return MakeStatus(StatusCode::kUnavailable, MessageOf(ToStatus(status)));
  }
  if (!status.ok()) return ToStatus(status);
  return std::unique_ptr<KvEngine>(std::make_unique<RocksDbEngine>(
      std::move(disk), std::unique_ptr<rocksdb::DB>(db), std::move(handles), std::move(memory)));
}

Status RemoveRocksDb(const std::string& path) {
  std::error_code error;
  std::filesystem::remove_all(path, error);
  std::error_code unused;
  // A mount point stays.
  if (!error || std::filesystem::is_empty(path, unused)) return OkStatus();
  return MakeStatus(StatusCode::kInternal, path + " cannot be removed: " + error.message());
}

}  // namespace coppice::mvcc
