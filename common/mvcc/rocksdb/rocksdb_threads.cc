#include "common/mvcc/rocksdb/rocksdb_threads.h"

#include <memory>
#include <system_error>

#include "common/mvcc/rocksdb/rocksdb_log.h"
#include "rocksdb/db.h"
#include "rocksdb/env.h"
#include "rocksdb/table.h"

namespace coppice::mvcc {
namespace {

// RocksDB ends its timer thread when the last database closes, as when a node reopens its store.
// An empty database in memory prevents that.
class ThreadAnchor {
 public:
  ThreadAnchor() {
    try {
      const rocksdb::Status opened = Open();
      if (!opened.ok()) status_ = MakeStatus(StatusCode::kInternal, opened.ToString());
    } catch (const std::system_error&) {
      status_ = MakeStatus(StatusCode::kUnavailable,
                           "cannot start a thread for RocksDB: raise the limit (ulimit -u, "
                           "TasksMax or pids.max)");
    }
  }

  const Status& status() const { return status_; }

 private:
  rocksdb::Status Open() {
    env_->IncBackgroundThreadsIfNeeded(kFlushThreads, rocksdb::Env::HIGH);
    rocksdb::Options options;
    options.env = env_.get();
    options.create_if_missing = true;
    options.info_log = StoreLog();
    options.max_file_opening_threads = 1;
    options.table_cache_numshardbits = 0;
    options.stats_dump_period_sec = 0;
    options.stats_persist_period_sec = 0;
    rocksdb::BlockBasedTableOptions table;
    table.no_block_cache = true;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    rocksdb::DB* db = nullptr;
    rocksdb::Status status = env_->CreateDirIfMissing("/anchor");
    if (status.ok()) status = rocksdb::DB::Open(options, "/anchor", &db);
    db_.reset(db);
    return status;
  }

  const std::unique_ptr<rocksdb::Env> env_{rocksdb::NewMemEnv(rocksdb::Env::Default())};
  std::unique_ptr<rocksdb::DB> db_;
  Status status_;
};

}  // namespace

Status StartRocksDbThreads() {
  static const ThreadAnchor kAnchor;
  return kAnchor.status();
}

}  // namespace coppice::mvcc
