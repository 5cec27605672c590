#include "common/mvcc/rocksdb/rocksdb_merger.h"

#include <algorithm>
#include <cstdint>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/merges.h"
#include "common/mvcc/rocksdb/table_boundaries.h"
#include "rocksdb/metadata.h"
#include "rocksdb/options.h"

namespace coppice::mvcc {
namespace {

constexpr std::uint64_t kBytesPerCall = 256U << 20;
constexpr std::size_t kLevel0Tables = 8;  // that are merged into level 1

struct Merge {
  std::vector<std::string> files;  // none: there is nothing to merge
  int output_level = 0;
  std::uint64_t bytes = 0;
};

// A table's size with that of the values which an earlier release put into a file beside it.
class Sizes {
 public:
  explicit Sizes(const rocksdb::ColumnFamilyMetaData& family) {
    for (const auto& blob : family.blob_files) blobs_[blob.blob_file_number] = blob.blob_file_size;
  }
  std::uint64_t Of(const rocksdb::SstFileMetaData& table) const {
    const auto blob = blobs_.find(table.oldest_blob_file_number);
    return table.size + (blob == blobs_.end() ? 0 : blob->second);
  }

 private:
  std::unordered_map<std::uint64_t, std::uint64_t> blobs_;
};

// Tables of level 0 may overlap: all of them, or none.
Merge MergeOfLevel0(const rocksdb::LevelMetaData& level) {
  Merge merge;
  if (level.files.size() < kLevel0Tables) return merge;
  merge.output_level = 1;
  merge.bytes = level.size;
  for (const auto& table : level.files) merge.files.push_back(table.name);
  return merge;
}

Merge MergeAmong(std::span<const rocksdb::SstFileMetaData> files, int level, const Sizes& sizes) {
  std::vector<TableFile> tables;
  tables.reserve(files.size());
  for (const auto& table : files) tables.push_back({sizes.Of(table), table.being_compacted});
  const TableRun run = ChooseMerge(tables);
  Merge merge;
  merge.output_level = level;
  for (std::size_t i = run.begin; i < run.end; ++i) {
    merge.files.push_back(files[i].name);
    merge.bytes += tables[i].bytes;
  }
  return merge;
}

// Whether a file above `level` lies between the two keys. RocksDB may be moving it there.
bool MayMoveBetween(const rocksdb::ColumnFamilyMetaData& family, int level, const std::string& low,
                    const std::string& high) {
  for (const rocksdb::LevelMetaData& upper : family.levels) {
    if (upper.level == level) break;
    for (const auto& table : upper.files) {
      if (low < table.smallestkey && table.largestkey < high) return true;
    }
  }
  return false;
}

// No merge crosses the boundary of a lower file, where TableAligner would cut it again.
Merge MergeOf(const rocksdb::ColumnFamilyMetaData& family, const rocksdb::LevelMetaData& level,
              const Sizes& sizes) {
  const TableBoundaries boundaries(family, level.level);
  const std::span<const rocksdb::SstFileMetaData> files(level.files);
  const auto adjacent = [&](const auto& a, const auto& b) {
    return !boundaries.Separate(a.smallestkey, b.largestkey) &&
           !MayMoveBetween(family, level.level, a.largestkey, b.smallestkey);
  };
  for (std::size_t begin = 0, end = 1; end <= files.size(); ++end) {
    if (end < files.size() && adjacent(files[end - 1], files[end])) continue;
    Merge merge = MergeAmong(files.subspan(begin, end - begin), level.level, sizes);
    if (!merge.files.empty()) return merge;
    begin = end;
  }
  return {};
}

Merge NextMerge(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, bool all_levels) {
  rocksdb::ColumnFamilyMetaData metadata;
  db.GetColumnFamilyMetaData(&family, &metadata);
  const Sizes sizes(metadata);
  for (const rocksdb::LevelMetaData& level : metadata.levels) {
    if (level.level == 0 && !all_levels) continue;
    Merge merge = level.level == 0 ? MergeOfLevel0(level) : MergeOf(metadata, level, sizes);
    if (!merge.files.empty()) return merge;
  }
  return {};
}

// The run of neighbours with the fewest bytes. Level 0 is in the order of age.
Merge SmallestRun(const std::vector<rocksdb::SstFileMetaData>& tables) {
  constexpr std::size_t kRun = 4;
  Merge best;
  for (std::size_t first = 0; first + kRun <= tables.size(); ++first) {
    Merge merge;
    for (std::size_t i = first; i < first + kRun; ++i) {
      merge.files.push_back(tables[i].name);
      merge.bytes += tables[i].size;
    }
    if (first == 0 || merge.bytes < best.bytes) best = std::move(merge);
  }
  return best;
}

}  // namespace

bool TakenByAnother(const rocksdb::Status& status) {
  return status.IsAborted() || status.IsInvalidArgument() || status.IsIncomplete();
}

bool ShortenLevel0(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family, CompactionSpace& space) {
  constexpr int kMergesPerCall = 8;
  const auto stop_at = static_cast<std::size_t>(db.GetOptions(&family).level0_stop_writes_trigger);
  for (int i = 0; i < kMergesPerCall; ++i) {
    rocksdb::ColumnFamilyMetaData metadata;
    db.GetColumnFamilyMetaData(&family, &metadata);
    const auto& tables = metadata.levels.front().files;
    if (tables.size() < stop_at * 2 / 3) break;
    const bool may_flush = tables.size() + 1 < stop_at;
    const Merge merge = SmallestRun(tables);
    if (!space.Fits(merge.bytes, merge.bytes)) return may_flush;
    const rocksdb::Status status = space.CompactFiles(db, family, merge.files, 0);
    if (!status.ok()) return may_flush || !LacksRoom(status);
  }
  return true;
}

rocksdb::Status MergeAllTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                               CompactionSpace& space, const std::atomic<bool>& stop) {
  rocksdb::ColumnFamilyMetaData metadata;
  db.GetColumnFamilyMetaData(&family, &metadata);
  if (stop || metadata.size + metadata.blob_file_size > kBytesPerCall) {
    return rocksdb::Status::Incomplete();
  }
  Merge merge;
  for (const rocksdb::LevelMetaData& level : metadata.levels) {
    for (const auto& table : level.files) merge.files.push_back(table.name);
    if (!level.files.empty()) merge.output_level = std::max(level.level, 1);
  }
  if (merge.files.empty()) return rocksdb::Status::OK();
  return space.CompactFiles(db, family, merge.files, merge.output_level, nullptr, &stop);
}

rocksdb::Status MergeSmallTables(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                                 CompactionSpace& space, bool all_levels,
                                 const std::atomic<bool>& stop) {
  std::uint64_t bytes = 0;
  while (!stop && bytes < kBytesPerCall) {
    const Merge merge = NextMerge(db, family, all_levels);
    if (merge.files.empty() || !space.Spares(merge.bytes)) break;
    std::vector<std::string> merged;
    const rocksdb::Status status =
        space.CompactFiles(db, family, merge.files, merge.output_level, &merged);
    if (TakenByAnother(status) || LacksRoom(status)) break;
    if (!status.ok()) return status;
    if (merged.size() >= merge.files.size()) break;  // the same would come out again
    bytes += merge.bytes;
  }
  return rocksdb::Status::OK();
}

}  // namespace coppice::mvcc
