#include "common/mvcc/rocksdb/table_catalog.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "common/mvcc/rocksdb/rocksdb_options.h"
#include "common/mvcc/rocksdb/table_boundaries.h"

namespace coppice::mvcc {

std::optional<TableLayout> TableCatalog::Load() {
  rocksdb::ColumnFamilyMetaData metadata;
  db_.GetColumnFamilyMetaData(&family_, &metadata);
  const std::uint64_t snapshot = OldestSnapshot();
  std::vector<TableLayout::Table> tables;
  std::set<std::string> names;
  for (const rocksdb::LevelMetaData& level : metadata.levels) {
    const TableBoundaries boundaries(metadata, level.level);
    for (const rocksdb::SstFileMetaData& file : level.files) {
      names.insert(file.name);
      const TableContents* contents = ContentsOf(file);
      if (contents == nullptr) continue;
      tables.push_back({.name = file.name,
                        .level = level.level,
                        .first = file.smallestkey,
                        .last = file.largestkey,
                        .bytes = file.size,
                        .rows = contents->rows,
                        .erasures = contents->erasures,
                        .sequence = file.largest_seqno,
                        .large = contents->value_bytes >= large_bytes_,
                        .aligned = !boundaries.Separate(file.smallestkey, file.largestkey),
                        .pinned = contents->erasures > 0 && snapshot < file.largest_seqno,
                        .busy = file.being_compacted});
    }
  }
  std::erase_if(contents_, [&](const auto& entry) { return !names.contains(entry.first); });
  if (tables.size() < names.size()) return std::nullopt;
  return TableLayout(std::move(tables));
}

TableCatalog::Estimate TableCatalog::EstimateGarbage(const std::string& name) {
  std::optional<KeySample>& sample = contents_[name].sample;
  if (!sample) sample = SampleTable(db_.GetName() + name);
  if (!sample) return {};
  rocksdb::ReadOptions read;
  read.read_tier = rocksdb::kPersistedTier;  // with which MultiGet does not work in RocksDB 7.8
  read.fill_cache = false;
  Estimate estimate;
  for (auto key = sample->begin(); key != sample->end();) {
    const auto next = std::upper_bound(key, sample->end(), *key);
    rocksdb::PinnableSlice value;
    if (db_.Get(read, &family_, *key, &value).IsNotFound()) {
      estimate.erased_share +=
          static_cast<double>(next - key) / static_cast<double>(sample->size());
    }
    estimate.read_bytes += std::max(value.size(), kTableBlockBytes);
    key = next;
  }
  return estimate;
}

const TableContents* TableCatalog::ContentsOf(const rocksdb::SstFileMetaData& file) {
  if (const auto known = contents_.find(file.name); known != contents_.end()) return &known->second;
  std::optional<TableContents> contents = ReadTableContents(file.db_path + file.name);
  if (!contents) return nullptr;
  // SampleTable cannot read the blob files of early releases.
  if (file.oldest_blob_file_number != 0 && !contents->sample) contents->sample.emplace();
  return &(contents_[file.name] = *std::move(contents));
}

// The sequence number alone is ambiguous: it is 0 without snapshots, and for one of an empty store.
std::uint64_t TableCatalog::OldestSnapshot() const {
  std::uint64_t count = 0;
  std::uint64_t sequence = 0;
  db_.GetIntProperty(rocksdb::DB::Properties::kOldestSnapshotSequence, &sequence);
  db_.GetIntProperty(rocksdb::DB::Properties::kNumSnapshots, &count);
  return count == 0 ? UINT64_MAX : sequence;
}

}  // namespace coppice::mvcc
