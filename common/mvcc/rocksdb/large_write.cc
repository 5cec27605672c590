#include "common/mvcc/rocksdb/large_write.h"

#include <filesystem>
#include <map>
#include <string_view>
#include <system_error>
#include <vector>

#include "common/mvcc/memory_use.h"
#include "common/mvcc/rocksdb/private_files.h"
#include "common/mvcc/rocksdb/rocksdb_faults.h"
#include "common/mvcc/rocksdb/rocksdb_space.h"
#include "rocksdb/snapshot.h"
#include "rocksdb/sst_file_writer.h"

namespace coppice::mvcc {
namespace {

rocksdb::Status AddRows(const LargeBatch& batch, rocksdb::SstFileWriter& table) {
  rocksdb::Status status;
  batch.ForEachRow([&](const KvEngine::Write& row) {
    status = table.Put(row.key, row.value);
    return status.ok();
  });
  return status;
}

rocksdb::Status AddMeta(const LargeBatch& batch, rocksdb::SstFileWriter& table) {
  std::map<std::string_view, const KvEngine::Write*> last;
  for (const KvEngine::Write& write : batch.meta()) last[write.key] = &write;
  for (const auto& [key, write] : last) {
    rocksdb::Status status =
        write->erase ? table.Delete(write->key) : table.Put(write->key, write->value);
    if (!status.ok()) return status;
  }
  return rocksdb::Status::OK();
}

}  // namespace

bool LargeWrite::PrefersMemory(std::size_t write_buffer_bytes, bool flush_is_waiting) const {
  const std::uint64_t bytes = BufferedRowBytes(batch_.rows(), batch_.record_bytes());
  if (bytes <= write_buffer_bytes) return true;
  return bytes <= batch_.memory_bytes() && (flush_is_waiting || !space_->Spares(bytes));
}

rocksdb::Status LargeWrite::FillWriteBatch(rocksdb::WriteBatch& out) const {
  // Growing the buffer would hold it twice.
  out = rocksdb::WriteBatch(StoredRowBytes(batch_.rows(), batch_.record_bytes()));
  rocksdb::Status status;
  batch_.ForEachRow([&](const KvEngine::Write& row) {
    status = out.Put(&rev_, row.key, row.value);
    return status.ok();
  });
  for (const KvEngine::Write& write : batch_.meta()) {
    if (!status.ok()) break;
    status = write.erase ? out.Delete(&meta_, write.key) : out.Put(&meta_, write.key, write.value);
  }
  return status;
}

KvEngine::Write LargeWrite::Anchor() const {
  KvEngine::Write anchor{KvEngine::Family::kRev, "", "", /*erase=*/true};
  batch_.ForEachRow([&anchor](const KvEngine::Write& row) {
    anchor.key = row.key;
    return false;
  });
  return anchor;
}

rocksdb::Status LargeWrite::WriteTables() const {
  // The files wait for space until the wait counts as stuck. By then the disk reserve is released.
  std::shared_ptr<SpaceWait> wait;
  wait = std::make_shared<SpaceWait>([&wait](const std::string& /*reason*/) { wait->End(); });
  wait->Begin();
  const std::unique_ptr<rocksdb::Env> env =
      rocksdb::NewCompositeEnv(WaitForSpace(PrivateFiles(StoreFileSystem()), wait, space_));
  const auto write = [&](rocksdb::ColumnFamilyHandle& family, const char* name, auto add) {
    rocksdb::Options options = db_.GetOptions(&family);
    options.env = env.get();
    rocksdb::SstFileWriter table(rocksdb::EnvOptions(options), options, &family,
                                 /*invalidate_page_cache=*/false);
    rocksdb::Status status = table.Open(db_.GetName() + name);
    if (status.ok()) status = add(batch_, table);
    return status.ok() ? table.Finish() : status;
  };
  rocksdb::Status status = write(meta_, kStagedMeta, AddMeta);
  if (status.ok()) status = write(rev_, kStagedRev, AddRows);
  return status.ok() || wait->reason().empty() ? status : rocksdb::Status::NoSpace(wait->reason());
}

rocksdb::Status LargeWrite::Ingest() const {
  // A leftover may be a hard link to a live file, so it must never be overwritten.
  rocksdb::Status status = RemoveStagedTables(db_.GetName());
  if (status.ok()) status = WriteTables();
  if (status.ok()) {
    // Unless a snapshot exists, a file may get the sequence number 0. A snapshot that is taken
    // during the ingestion would then see that file without the other.
    const rocksdb::ManagedSnapshot snapshot(&db_);
    status = db_.IngestExternalFiles(
        {StagedTable(db_, rev_, kStagedRev), StagedTable(db_, meta_, kStagedMeta)});
  }
  RemoveStagedTables(db_.GetName()).PermitUncheckedError();
  return status;
}

rocksdb::IngestExternalFileArg StagedTable(const rocksdb::DB& db,
                                           rocksdb::ColumnFamilyHandle& family, const char* name) {
  rocksdb::IngestExternalFileArg file;
  file.column_family = &family;
  file.external_files = {db.GetName() + name};
  file.options.move_files = true;
  file.options.write_global_seqno = false;
  return file;
}

rocksdb::Status RemoveStagedTables(const std::string& directory) {
  for (const char* name : {kStagedRev, kStagedMeta}) {
    std::error_code error;
    std::filesystem::remove(directory + name, error);
    if (error) return rocksdb::Status::IOError(directory + name, error.message());
  }
  return rocksdb::Status::OK();
}

}  // namespace coppice::mvcc
