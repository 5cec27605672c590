#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "rocksdb/table_properties.h"

namespace coppice::mvcc {

// Up to 256 keys of an SST file's rows, in order. Each stands for the same number of bytes, so a
// large row can occur several times, and the share of erased keys estimates that of erased bytes.
using KeySample = std::vector<std::string>;

// TableContents describes an SST file. It never changes.
struct TableContents {
  std::uint64_t rows = 0;
  std::uint64_t erasures = 0;
  std::uint64_t value_bytes = 0;    // before compression
  std::optional<KeySample> sample;  // absent in files that were written without TableSampler
};

// TableSampler stores a KeySample among the properties of each new SST file. It also marks files
// that have `large_bytes` of values and no erasures for compaction, so that RocksDB moves them to
// the lowest occupied level. They overlap nothing there, and are not rewritten.
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> TableSampler(std::uint64_t large_bytes);

// Reads the file's properties. Returns nothing on an error, as when a compaction has removed it.
std::optional<TableContents> ReadTableContents(const std::string& path);

// Reads all rows of the file to sample them. Returns nothing on an error.
std::optional<KeySample> SampleTable(const std::string& path);

}  // namespace coppice::mvcc
