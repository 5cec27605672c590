#include "common/mvcc/rocksdb/reclaim.h"

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_merger.h"
#include "rocksdb/metadata.h"
#include "rocksdb/sst_file_reader.h"

namespace coppice::mvcc {
namespace {

// ErasedRows drops the rows that an erasure in another SST file hides.
class ErasedRows final : public rocksdb::CompactionFilter {
 public:
  ErasedRows(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family) : db_(db), family_(family) {
    // A crash undoes the erasures in the memtable, and the compaction revision with them.
    read_.read_tier = rocksdb::kPersistedTier;
  }
  const char* Name() const override { return "CoppiceErasedRows"; }

  // RocksDB does not protect snapshots from filters. They are checked last, because one that is
  // taken after the lookup sees the erasure too.
  bool Filter(int /*level*/, const rocksdb::Slice& key, const rocksdb::Slice& /*value*/,
              std::string* /*new_value*/, bool* /*changed*/) const override {
    return Has(key) && !HasSnapshots();
  }
  bool Has(const rocksdb::Slice& key) const {
    rocksdb::PinnableSlice value;
    return db_.Get(read_, &family_, key, &value).IsNotFound();
  }
  bool HasSnapshots() const {
    std::uint64_t count = 0;
    return !db_.GetIntProperty(rocksdb::DB::Properties::kNumSnapshots, &count) || count > 0;
  }

 private:
  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle& family_;
  rocksdb::ReadOptions read_;
};

// CompactFiles takes no filter, but asks the family's factory on the calling thread.
thread_local std::unique_ptr<ErasedRows> next_filter;

class ErasedRowsFactory final : public rocksdb::CompactionFilterFactory {
 public:
  const char* Name() const override { return "CoppiceErasedRows"; }
  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(
      const rocksdb::CompactionFilter::Context& /*context*/) override {
    return std::move(next_filter);
  }
};

struct SparseTable {
  std::string name;
  int level = 0;
  std::uint64_t live_bytes = 0;
};

// Returns nothing if the file cannot be read, usually because a compaction has removed it.
std::optional<double> ErasedShare(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                                  const rocksdb::SstFileMetaData& file,
                                  const std::atomic<bool>& stop) {
  rocksdb::SstFileReader reader{rocksdb::Options()};
  if (!reader.Open(file.db_path + file.name).ok()) return std::nullopt;
  rocksdb::ReadOptions read;
  read.fill_cache = false;
  const std::unique_ptr<rocksdb::Iterator> row(reader.NewIterator(read));
  std::uint64_t bytes = 0;
  // Walking the live rows alongside spares a lookup for each of them.
  const std::string end = file.largestkey + '\0';
  const rocksdb::Slice upper_bound(end);
  read.iterate_upper_bound = &upper_bound;
  const std::unique_ptr<rocksdb::Iterator> live(db.NewIterator(read, &family));
  const ErasedRows erased(db, family);
  row->SeekToFirst();
  if (row->Valid()) live->Seek(row->key());
  for (; row->Valid() && !stop; row->Next()) {
    while (live->Valid() && live->key().compare(row->key()) < 0) live->Next();
    if (live->Valid() && live->key() == row->key()) continue;
    if (erased.Has(row->key())) bytes += row->value().size();
  }
  if (!row->status().ok()) return std::nullopt;
  const std::uint64_t all = reader.GetTableProperties()->raw_value_size;
  return bytes == 0 ? 0 : static_cast<double>(bytes) / static_cast<double>(std::max(all, bytes));
}

void RewriteTable(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, CompactionSpace& space,
                  const SparseTable& table, Reclaimed& result) {
  bool fits = space.Fits(table.live_bytes, table.live_bytes);
  rocksdb::Status status;
  if (fits) {
    next_filter = std::make_unique<ErasedRows>(db, family);
    status = space.CompactFiles(db, family, {table.name}, table.level);
    next_filter.reset();
    fits = !LacksRoom(status);
  }
  if (!fits) {
    if (result.needed_bytes == 0) result.needed_bytes = table.live_bytes + kLogMarginBytes;
  } else if (TakenByAnother(status)) {
    result.postponed = true;
  } else {
    result.status = status;
  }
}

}  // namespace

Reclaimed ReclaimTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                        CompactionSpace& space, double share_min, const std::atomic<bool>& stop) {
  const ErasedRows erased(db, family);
  Reclaimed result;
  result.postponed = erased.HasSnapshots();
  if (result.postponed) return result;
  rocksdb::ColumnFamilyMetaData metadata;
  db.GetColumnFamilyMetaData(&family, &metadata);
  std::vector<SparseTable> tables;
  for (const rocksdb::LevelMetaData& level : metadata.levels) {
    for (const rocksdb::SstFileMetaData& file : level.files) {
      const std::optional<double> share = ErasedShare(db, family, file, stop);
      if (!share) result.postponed = true;
      if (!share || *share <= share_min) continue;
      const auto live = static_cast<std::uint64_t>((1 - *share) * static_cast<double>(file.size));
      tables.push_back({file.name, level.level, live});
    }
  }
  // Each makes room for the next.
  std::sort(tables.begin(), tables.end(),
            [](const auto& a, const auto& b) { return a.live_bytes < b.live_bytes; });
  for (const SparseTable& table : tables) {
    if (!stop && result.status.ok()) RewriteTable(db, family, space, table, result);
  }
  if (erased.HasSnapshots()) result.postponed = true;
  if (stop) result.status = rocksdb::Status::Busy("the store is closing");
  return result;
}

std::shared_ptr<rocksdb::CompactionFilterFactory> ReclaimFilter() {
  return std::make_shared<ErasedRowsFactory>();
}

}  // namespace coppice::mvcc
