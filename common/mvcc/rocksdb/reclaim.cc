#include "common/mvcc/rocksdb/reclaim.h"

#include <algorithm>
#include <filesystem>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_merger.h"
#include "rocksdb/metadata.h"
#include "rocksdb/sst_file_reader.h"

namespace coppice::mvcc {
namespace {

// ErasedRows drops the rows that an erasure in another SST file hides, unless a snapshot sees them.
class ErasedRows final : public rocksdb::CompactionFilter {
 public:
  ErasedRows(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, const OpenSnapshots& snapshots)
      : db_(db), family_(family), snapshots_(snapshots) {
    // A crash undoes the erasures in the memtable, and the compaction revision with them.
    read_.read_tier = rocksdb::kPersistedTier;
  }
  const char* Name() const override { return "CoppiceErasedRows"; }

  // RocksDB does not protect snapshots from filters. They are checked last, because one that is
  // taken after the lookup sees the erasure too.
  bool Filter(int /*level*/, const rocksdb::Slice& key, const rocksdb::Slice& /*value*/,
              std::string* /*new_value*/, bool* /*changed*/) const override {
    return Has(key) && snapshots_.Seeing(family_, key).empty();
  }
  bool Has(const rocksdb::Slice& key) const {
    rocksdb::PinnableSlice value;
    return db_.Get(read_, &family_, key, &value).IsNotFound();
  }

 private:
  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle& family_;
  const OpenSnapshots& snapshots_;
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

// What one SST file consists of, in bytes on disk.
struct TableUse {
  std::string name;
  int level = 0;
  double size = 0;
  double garbage = 0;  // erased rows that no snapshot sees
  double held = 0;     // the other erased rows
  std::map<OpenSnapshots::Id, double> held_by{};

  void AddErased(double bytes, const std::vector<OpenSnapshots::Id>& holders) {
    (holders.empty() ? garbage : held) += bytes;
    for (const OpenSnapshots::Id id : holders) held_by[id] += bytes;
  }
  std::uint64_t Without(double bytes) const {
    return static_cast<std::uint64_t>(std::max(size - bytes, 0.0));
  }
  std::uint64_t needed_bytes() const { return Without(garbage); }
  std::uint64_t live_bytes() const { return Without(garbage + held); }
};

// Returns nothing if the file cannot be read, usually because a compaction has removed it.
std::optional<TableUse> MeasureTable(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                                     const OpenSnapshots& snapshots,
                                     const rocksdb::SstFileMetaData& file,
                                     const std::atomic<bool>& stop) {
  rocksdb::SstFileReader reader{rocksdb::Options()};
  if (!reader.Open(file.db_path + file.name).ok()) return std::nullopt;
  rocksdb::ReadOptions read;
  read.fill_cache = false;
  const std::unique_ptr<rocksdb::Iterator> row(reader.NewIterator(read));
  TableUse use{.name = file.name, .size = static_cast<double>(file.size)};
  std::uint64_t unseen = reader.GetTableProperties()->raw_value_size;
  const double scale = use.size / static_cast<double>(std::max<std::uint64_t>(unseen, 1));
  // Walking the live rows alongside spares a lookup for each of them.
  const std::string end = file.largestkey + '\0';
  const rocksdb::Slice upper_bound(end);
  read.iterate_upper_bound = &upper_bound;
  const std::unique_ptr<rocksdb::Iterator> live(db.NewIterator(read, &family));
  const ErasedRows erased(db, family, snapshots);
  row->SeekToFirst();
  if (row->Valid()) live->Seek(row->key());
  for (; row->Valid() && !stop; row->Next()) {
    const std::uint64_t bytes = row->value().size();
    unseen -= std::min(unseen, bytes);
    while (live->Valid() && live->key().compare(row->key()) < 0) live->Next();
    if ((live->Valid() && live->key() == row->key()) || !erased.Has(row->key())) continue;
    use.AddErased(scale * static_cast<double>(bytes), snapshots.Seeing(family, row->key()));
  }
  if (!row->status().ok() || stop) return std::nullopt;
  // The iterator skips a row whose erasure is in the same file. RocksDB kept it for a snapshot.
  if (unseen > 0) {
    use.AddErased(scale * static_cast<double>(unseen),
                  snapshots.Between(file.smallest_seqno, file.largest_seqno));
  }
  return use;
}

void RewriteTable(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                  const OpenSnapshots& snapshots, CompactionSpace& space, const TableUse& table,
                  Reclaimed& result) {
  const std::uint64_t bytes = table.needed_bytes();
  bool fits = space.Fits(bytes, bytes);
  rocksdb::Status status;
  if (fits) {
    next_filter = std::make_unique<ErasedRows>(db, family, snapshots);
    status = space.CompactFiles(db, family, {table.name}, table.level);
    next_filter.reset();
    fits = !LacksRoom(status);
  }
  if (!fits) {
    if (result.needed_bytes == 0) result.needed_bytes = bytes + kLogMarginBytes;
  } else if (TakenByAnother(status)) {
    result.postponed = true;
  } else {
    result.status = status;
    std::error_code ignored;
    result.undeleted |= std::filesystem::exists(db.GetName() + table.name, ignored);
  }
}

// Plays through the pass that would follow if there were no snapshots.
void CountHeldBytes(std::vector<TableUse> tables, const CompactionSpace& space, double share_min,
                    Reclaimed& result) {
  std::sort(tables.begin(), tables.end(),
            [](const auto& a, const auto& b) { return a.live_bytes() < b.live_bytes(); });
  std::uint64_t freed = 0;
  for (const TableUse& table : tables) {
    const std::uint64_t live = table.live_bytes();
    // This pass has dropped the garbage if there was enough of it.
    const double gone = table.garbage > share_min * table.size ? table.garbage : 0;
    const bool rewritten = table.garbage - gone + table.held > share_min * (table.size - gone) &&
                           space.Fits(live - std::min(live, freed), live);
    if (rewritten) freed += static_cast<std::uint64_t>(table.held);
    for (const auto& [id, bytes] : table.held_by) {
      result.held_bytes[id] += rewritten ? static_cast<std::uint64_t>(bytes) : 0;
    }
  }
}

}  // namespace

Reclaimed ReclaimTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                        const OpenSnapshots& snapshots, CompactionSpace& space, double share_min,
                        const std::atomic<bool>& stop) {
  Reclaimed result;
  rocksdb::ColumnFamilyMetaData metadata;
  db.GetColumnFamilyMetaData(&family, &metadata);
  std::vector<TableUse> tables;
  for (const rocksdb::LevelMetaData& level : metadata.levels) {
    for (const rocksdb::SstFileMetaData& file : level.files) {
      std::optional<TableUse> use = MeasureTable(db, family, snapshots, file, stop);
      if (!use) result.postponed = true;
      if (use) tables.emplace_back(*std::move(use)).level = level.level;
    }
  }
  // Each makes room for the next.
  std::sort(tables.begin(), tables.end(),
            [](const auto& a, const auto& b) { return a.needed_bytes() < b.needed_bytes(); });
  for (const TableUse& table : tables) {
    if (stop || !result.status.ok() || table.garbage <= share_min * table.size) continue;
    RewriteTable(db, family, snapshots, space, table, result);
  }
  CountHeldBytes(std::move(tables), space, share_min, result);
  if (stop) result.status = rocksdb::Status::Busy("the store is closing");
  return result;
}

std::shared_ptr<rocksdb::CompactionFilterFactory> ReclaimFilter() {
  return std::make_shared<ErasedRowsFactory>();
}

}  // namespace coppice::mvcc
