#include "common/mvcc/rocksdb/table_loader.h"

#include "common/mvcc/rocksdb/large_write.h"
#include "common/mvcc/rocksdb/private_files.h"
#include "common/mvcc/rocksdb/rocksdb_faults.h"

namespace coppice::mvcc {

TableLoader::TableLoader(rocksdb::DB& db, rocksdb::ColumnFamilyHandle& family,
                         std::uint64_t table_bytes)
    : db_(db),
      family_(family),
      table_bytes_(table_bytes),
      env_(rocksdb::NewCompositeEnv(PrivateFiles(StoreFileSystem()))) {}

rocksdb::Status TableLoader::Add(std::string_view key, std::string_view value) {
  rocksdb::Status status;
  if (!table_) {
    rocksdb::Options options = db_.GetOptions(&family_);
    options.env = env_.get();
    table_.emplace(rocksdb::EnvOptions(options), options, &family_,
                   /*invalidate_page_cache=*/false);
    status = table_->Open(db_.GetName() + kStagedRev);
  }
  if (status.ok()) status = table_->Put(key, value);
  return status.ok() && table_->FileSize() >= table_bytes_ ? Ingest() : status;
}

rocksdb::Status TableLoader::Ingest() {
  if (!table_) return rocksdb::Status::OK();
  rocksdb::Status status = table_->Finish();
  table_.reset();
  if (status.ok()) status = db_.IngestExternalFiles({StagedTable(db_, family_, kStagedRev)});
  // A leftover is a hard link to the live file, which the next one would overwrite.
  return status.ok() ? RemoveStagedTables(db_.GetName()) : status;
}

}  // namespace coppice::mvcc
