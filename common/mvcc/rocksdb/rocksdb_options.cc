#include "common/mvcc/rocksdb/rocksdb_options.h"

#include <algorithm>

#include "common/mvcc/rocksdb/reclaim.h"
#include "common/mvcc/rocksdb/rocksdb_log.h"
#include "common/mvcc/rocksdb/rocksdb_threads.h"
#include "common/mvcc/rocksdb/table_contents.h"
#include "rocksdb/slice_transform.h"
#include "rocksdb/table.h"
#include "rocksdb/version.h"

namespace coppice::mvcc {
namespace {

rocksdb::CompressionType ToRocksDb(Compression compression) {
  switch (compression) {
    case Compression::kNone:
      return rocksdb::kNoCompression;
    case Compression::kLz4:
      return rocksdb::kLZ4Compression;
    case Compression::kZstd:
      return rocksdb::kZSTD;
  }
  return rocksdb::kNoCompression;
}

rocksdb::ColumnFamilyOptions FamilyOptions(const RocksDbOptions& options,
                                           const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::ColumnFamilyOptions family;
  family.arena_block_size = 128U << 10;
  family.compression = ToRocksDb(options.compression);
  family.disable_auto_compactions = options.no_background_work;
  // Levels fill from level 1 down, as MergeSmallTables assumes. RocksDB 9 would start at the last.
  family.level_compaction_dynamic_level_bytes = false;
  // Writes go on or are refused, they are never slowed down: RocksDB books what it refuses as if it
  // had been let in after a delay, so that a batch which is tried again and again may never be let
  // in (docs/internals/adr/0012-store-stalls.md).
  family.level0_slowdown_writes_trigger = family.level0_stop_writes_trigger;
  family.soft_pending_compaction_bytes_limit = family.hard_pending_compaction_bytes_limit;
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = cache;
  table.block_size = kTableBlockBytes;
  table.format_version = 5;  // RocksDB 7 cannot read 6, the default of RocksDB 9
  family.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  return family;
}

// Rows are written once, in ascending order, and erased by compactions.
rocksdb::ColumnFamilyOptions RevOptions(const RocksDbOptions& options,
                                        const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::ColumnFamilyOptions rev = FamilyOptions(options, cache);
  rev.write_buffer_size = options.write_buffer_bytes;
  // Earlier releases kept large values in blob files; they go when their tables are merged.
  rev.enable_blob_garbage_collection = true;
  rev.blob_garbage_collection_age_cutoff = 1.0;
  // No level is compacted for its size. GarbageCollector decides when erasures leave level 1.
  rev.max_bytes_for_level_base = 1ULL << 50;
  rev.max_bytes_for_level_multiplier = 1;
  // RocksDB's own cuts at the next level's boundaries would undo the merges of small tables.
#if ROCKSDB_MAJOR < 9  // later versions always cut there
  rev.level_compaction_dynamic_file_size = false;
#endif
  // Tables with erasures overlap all that has what they erase, which is then written anew: for more
  // flushes at a time it costs less.
  rev.level0_file_num_compaction_trigger = 8;
  rev.table_properties_collector_factories.push_back(TableSampler(LargeTableBytes(options)));
  rev.compaction_filter_factory = ReclaimFilter();
  rev.periodic_compaction_seconds = 0;  // a filter would turn them on
  // Loaded files go to the last level. Make that level 2, where such rows would end up anyway.
  if (options.bulk_load) rev.num_levels = 3;
  return rev;
}

}  // namespace

rocksdb::DBOptions DbOptions(const RocksDbOptions& options, rocksdb::Env& env) {
  rocksdb::DBOptions db;
  db.env = &env;
  db.create_if_missing = true;
  db.create_missing_column_families = true;
  db.atomic_flush = true;
  db.allow_concurrent_memtable_write = false;
  db.enable_write_thread_adaptive_yield = false;
  db.stats_dump_period_sec = 0;
  db.stats_persist_period_sec = 0;
  db.skip_stats_update_on_db_open = true;
  db.max_background_jobs = 2;
  db.env->IncBackgroundThreadsIfNeeded(kFlushThreads, rocksdb::Env::HIGH);
  db.max_file_opening_threads = 1;
  db.max_open_files = options.open_files_max;
  db.max_manifest_file_size = 4U << 20;  // then it is written anew: each flush adds to it
  db.info_log = StoreLog();
  db.info_log_level = rocksdb::WARN_LEVEL;
  db.avoid_flush_during_shutdown = true;  // a clean end must not do more than a crash
  db.allow_fallocate = false;  // it would take 70 MiB for every file, or all that is left
  db.bytes_per_sync = 1U << 20;
  // RocksDB 9 turns these two on. Nothing reads the OPTIONS file or the database's ID.
#if ROCKSDB_MAJOR * 100 + ROCKSDB_MINOR < 1002  // 10.2 removed the option
  db.fail_if_options_file_error = false;
#endif
  db.write_dbid_to_manifest = false;
  // compaction_readahead_size keeps each version's default: 0 reads ahead only in RocksDB 7.
  if (options.no_background_work) db.max_background_jobs = 1;
  return db;
}

std::vector<rocksdb::ColumnFamilyDescriptor> Families(
    const RocksDbOptions& options, const std::shared_ptr<rocksdb::Cache>& cache,
    const std::shared_ptr<rocksdb::SstPartitionerFactory>& aligner) {
  rocksdb::ColumnFamilyOptions rev = RevOptions(options, cache);
  rev.sst_partitioner_factory = aligner;
  rocksdb::ColumnFamilyOptions small = FamilyOptions(options, cache);
  small.write_buffer_size = std::max<std::size_t>(options.write_buffer_bytes / 4, 1U << 20);
  // Every batch rewrites "mvcc/applied" and "stamps/head". A hint for each saves two searches.
  small.memtable_insert_with_hint_prefix_extractor.reset(rocksdb::NewCappedPrefixTransform(8));
  return {{rocksdb::kDefaultColumnFamilyName, small}, {"rev", rev}, {"meta", small}};
}

}  // namespace coppice::mvcc
