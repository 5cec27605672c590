#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "rocksdb/db.h"
#include "rocksdb/sst_partitioner.h"

namespace coppice::mvcc {

// TableBoundaries holds the keys at which the SST files below one level begin and end.
class TableBoundaries {
 public:
  TableBoundaries(const rocksdb::ColumnFamilyMetaData& family, int level);

  // Whether a file that held both keys would cross a boundary. Requires first <= last.
  bool Separate(std::string_view first, std::string_view last) const;

 private:
  std::vector<std::string> keys_;  // sorted; each is the first key after a boundary
};

// TableAligner cuts the output of compactions at the TableBoundaries of its level. The erasures for
// one SST file then have a file of their own, and the two can be compacted without any other.
// Thread: any.
class TableAligner final : public rocksdb::SstPartitionerFactory {
 public:
  // Output is cut only between these two calls.
  void Attach(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family);
  void Detach();

  const char* Name() const override { return "CoppiceAligner"; }
  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(
      const rocksdb::SstPartitioner::Context& context) const override;

 private:
  class Partitioner;

  TableBoundaries BoundariesOf(int level) const;

  mutable std::mutex mutex_;  // protects the rest
  rocksdb::DB* db_ = nullptr;
  rocksdb::ColumnFamilyHandle* family_ = nullptr;
};

}  // namespace coppice::mvcc
