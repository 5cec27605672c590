#include "common/mvcc/rocksdb/rocksdb_reader.h"

#include <vector>

#include "common/mvcc/rocksdb/rocksdb_engine.h"
#include "common/mvcc/rocksdb/rocksdb_log.h"
#include "rocksdb/db.h"
#include "rocksdb/options.h"

namespace coppice::mvcc {
namespace {

class RocksDbReader final : public KvSnapshot {
 public:
  RocksDbReader() = default;
  ~RocksDbReader() override {
    if (db_ == nullptr) return;
    for (auto* family : families_) db_->DestroyColumnFamilyHandle(family);
  }
  RocksDbReader(const RocksDbReader&) = delete;
  RocksDbReader& operator=(const RocksDbReader&) = delete;

  Status Open(const std::string& path) {
    rocksdb::DBOptions options;
    options.info_log = StoreLog();
    options.max_open_files = RocksDbOptions().open_files_max;
    options.max_file_opening_threads = 1;
    const std::vector<rocksdb::ColumnFamilyDescriptor> names = {
        {rocksdb::kDefaultColumnFamilyName, {}}, {"rev", {}}, {"meta", {}}};
    rocksdb::DB* db = nullptr;
    const auto status = rocksdb::DB::OpenForReadOnly(options, path, names, &families_, &db);
    db_.reset(db);
    return Convert(status);
  }

  Status Scan(KvEngine::Family family, std::string_view begin, std::string_view end,
              const std::function<bool(std::string_view, std::string_view)>& visit) const override {
    rocksdb::ReadOptions read;
    const rocksdb::Slice upper(end);
    if (!end.empty()) read.iterate_upper_bound = &upper;
    const std::unique_ptr<rocksdb::Iterator> row(
        db_->NewIterator(read, families_[1 + static_cast<std::size_t>(family)]));
    for (row->Seek(begin); row->Valid(); row->Next()) {
      if (!visit(row->key().ToStringView(), row->value().ToStringView())) break;
    }
    return Convert(row->status());
  }

 private:
  static Status Convert(const rocksdb::Status& status) {
    if (status.ok()) return OkStatus();
    return MakeStatus(status.IsCorruption() ? StatusCode::kDataLoss : StatusCode::kUnavailable,
                      "cannot read the store: " + status.ToString());
  }

  std::unique_ptr<rocksdb::DB> db_;
  std::vector<rocksdb::ColumnFamilyHandle*> families_;
};

}  // namespace

StatusOr<std::unique_ptr<KvSnapshot>> ReadRocksDb(const std::string& path) {
  auto reader = std::make_unique<RocksDbReader>();
  COPPICE_RETURN_IF_ERROR(reader->Open(path));
  return std::unique_ptr<KvSnapshot>(std::move(reader));
}

}  // namespace coppice::mvcc
