#include "common/mvcc/rocksdb/table_contents.h"

#include <string_view>
#include <utility>

#include "common/base/coding.h"
#include "common/base/rng.h"
#include "rocksdb/sst_file_reader.h"

namespace coppice::mvcc {
namespace {

constexpr const char* kSampleProperty = "coppice.key-sample";

// KeySampler divides the rows' bytes into equal intervals, and takes the row at a random offset in
// each. A fixed offset could coincide with a period in the workload.
class KeySampler {
 public:
  void Add(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    seen_bytes_ += key.size() + value.size();
    while (next_offset_ < seen_bytes_) {
      keys_.push_back(key.ToString());
      if (keys_.size() == kKeysMax) DoubleInterval();
      next_offset_ = keys_.size() * interval_bytes_ + rng_.Below(interval_bytes_);
    }
  }
  const KeySample& keys() const { return keys_; }

 private:
  static constexpr std::size_t kKeysMax = 256;

  void DoubleInterval() {
    for (std::size_t i = 0; i < kKeysMax / 2; ++i) keys_[i] = keys_[2 * i + rng_.Below(2)];
    keys_.resize(kKeysMax / 2);
    interval_bytes_ *= 2;
  }

  Rng rng_{0};
  KeySample keys_;
  std::uint64_t interval_bytes_ = 4U << 10;
  std::uint64_t seen_bytes_ = 0;
  std::uint64_t next_offset_ = 0;
};

class SampleCollector final : public rocksdb::TablePropertiesCollector {
 public:
  explicit SampleCollector(std::uint64_t large_bytes) : large_bytes_(large_bytes) {}
  const char* Name() const override { return "CoppiceSampler"; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value,
                             rocksdb::EntryType type, rocksdb::SequenceNumber /*sequence*/,
                             std::uint64_t /*file_size*/) override {
    if (type == rocksdb::kEntryDelete) {
      has_erasures_ = true;
    } else {
      sampler_.Add(key, value);
      value_bytes_ += value.size();
    }
    return rocksdb::Status::OK();
  }
  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    std::string& encoded = (*properties)[kSampleProperty];
    for (const std::string& key : sampler_.keys()) {
      PutVarint(encoded, key.size());
      encoded += key;
    }
    return rocksdb::Status::OK();
  }
  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }
  bool NeedCompact() const override { return !has_erasures_ && value_bytes_ >= large_bytes_; }

 private:
  const std::uint64_t large_bytes_;
  KeySampler sampler_;
  std::uint64_t value_bytes_ = 0;
  bool has_erasures_ = false;
};

class SampleCollectorFactory final : public rocksdb::TablePropertiesCollectorFactory {
 public:
  explicit SampleCollectorFactory(std::uint64_t large_bytes) : large_bytes_(large_bytes) {}
  const char* Name() const override { return "CoppiceSampler"; }
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context /*context*/) override {
    return new SampleCollector(large_bytes_);
  }

 private:
  const std::uint64_t large_bytes_;
};

std::optional<KeySample> StoredSample(const rocksdb::UserCollectedProperties& properties) {
  const auto encoded = properties.find(kSampleProperty);
  if (encoded == properties.end()) return std::nullopt;
  KeySample keys;
  WireReader reader(encoded->second);
  for (std::string_view key; !reader.done() && reader.Bytes(key);) keys.emplace_back(key);
  return keys;
}

}  // namespace

std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> TableSampler(std::uint64_t large_bytes) {
  return std::make_shared<SampleCollectorFactory>(large_bytes);
}

std::optional<TableContents> ReadTableContents(const std::string& path) {
  rocksdb::SstFileReader reader{rocksdb::Options()};
  if (!reader.Open(path).ok()) return std::nullopt;
  const auto table = reader.GetTableProperties();
  return TableContents{.rows = table->num_entries - table->num_deletions,
                       .erasures = table->num_deletions,
                       .value_bytes = table->raw_value_size,
                       .sample = StoredSample(table->user_collected_properties)};
}

std::optional<KeySample> SampleTable(const std::string& path) {
  rocksdb::SstFileReader reader{rocksdb::Options()};
  if (!reader.Open(path).ok()) return std::nullopt;
  rocksdb::ReadOptions read;
  read.fill_cache = false;
  const std::unique_ptr<rocksdb::Iterator> row(reader.NewIterator(read));
  KeySampler sampler;
  for (row->SeekToFirst(); row->Valid(); row->Next()) sampler.Add(row->key(), row->value());
  if (!row->status().ok()) return std::nullopt;
  return sampler.keys();
}

}  // namespace coppice::mvcc
