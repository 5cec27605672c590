#include "common/mvcc/rocksdb/table_boundaries.h"

#include <algorithm>
#include <optional>

namespace coppice::mvcc {

TableBoundaries::TableBoundaries(const rocksdb::ColumnFamilyMetaData& family, int level) {
  for (const rocksdb::LevelMetaData& lower : family.levels) {
    if (lower.level <= level) continue;
    for (const rocksdb::SstFileMetaData& file : lower.files) {
      keys_.push_back(file.smallestkey);
      keys_.push_back(file.largestkey + '\0');
    }
  }
  std::sort(keys_.begin(), keys_.end());
}

bool TableBoundaries::Separate(std::string_view first, std::string_view last) const {
  const auto next = std::upper_bound(keys_.begin(), keys_.end(), first);
  return next != keys_.end() && *next <= last;
}

// RocksDB holds its mutex in every call but ShouldPartition, so only that can list the files.
class TableAligner::Partitioner final : public rocksdb::SstPartitioner {
 public:
  Partitioner(const TableAligner& aligner, int level) : aligner_(aligner), level_(level) {}
  const char* Name() const override { return aligner_.Name(); }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    if (level_ == 0) return rocksdb::kNotRequired;
    if (!boundaries_) boundaries_ = aligner_.BoundariesOf(level_);
    const bool cut = boundaries_->Separate(request.prev_user_key->ToStringView(),
                                           request.current_user_key->ToStringView());
    return cut ? rocksdb::kRequired : rocksdb::kNotRequired;
  }
  // GarbageCollector cuts the file afterwards if necessary.
  bool CanDoTrivialMove(const rocksdb::Slice& /*first*/, const rocksdb::Slice& /*last*/) override {
    return true;
  }

 private:
  const TableAligner& aligner_;
  const int level_;
  std::optional<TableBoundaries> boundaries_;
};

void TableAligner::Attach(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family) {
  const std::lock_guard lock(mutex_);
  db_ = &db;
  family_ = &family;
}

void TableAligner::Detach() {
  const std::lock_guard lock(mutex_);
  db_ = nullptr;
}

std::unique_ptr<rocksdb::SstPartitioner> TableAligner::CreatePartitioner(
    const rocksdb::SstPartitioner::Context& context) const {
  return std::make_unique<Partitioner>(*this, context.output_level);
}

TableBoundaries TableAligner::BoundariesOf(int level) const {
  rocksdb::ColumnFamilyMetaData metadata;
  const std::lock_guard lock(mutex_);
  if (db_ != nullptr) db_->GetColumnFamilyMetaData(family_, &metadata);
  return {metadata, level};
}

}  // namespace coppice::mvcc
