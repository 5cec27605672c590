coppice_library(mvcc
  SOURCES
    apply.cc
    checkpoint.cc
    cost.cc
    cursor.cc
    discarded.cc
    erasure_queue.cc
    etcd_row.cc
    footprint.cc
    generation.cc
    hash.cc
    hash_memory.cc
    history.cc
    kvs_builder.cc
    large_batch.cc
    lease_index.cc
    memory_engine.cc
    memory_use.cc
    meta.cc
    quota.cc
    range.cc
    reader.cc
    record.cc
    ring.cc
    rows.cc
    snapshots.cc
    store.cc
    store_state.cc
    sweep.cc
    trial.cc
    txn.cc
    upkeep.cc
    values.cc
    views.cc
    write_behind_engine.cc
    index/btree.cc
    index/btree_node.cc
    index/btree_read.cc
    index/older.cc
    deletes/delete_table.cc
    deletes/key_revisions.cc
    key_usage.cc
    load/key_table.cc
    load/load_budget.cc
    load/load_threads.cc
    load/row_loader.cc
    load/row_ranges.cc
    load/slot_sort.cc
    load/tree_builder.cc
    stamps/clock_doubts.cc
    stamps/stamp_reader.cc
    stamps/stamp_row.cc
    stamps/stamp_writer.cc
  DEPS auth mvcc_types base absl::hash)

# Static, so that only what is used is mapped: an idle process stays small. The archives after it
# are what librocksdb.a needs. Without the archive, the shared library is used.
find_library(COPPICE_ROCKSDB NAMES librocksdb.a rocksdb REQUIRED)
set(COPPICE_ROCKSDB_LIBS ${COPPICE_ROCKSDB})
if(COPPICE_ROCKSDB MATCHES "\\.a$")
  foreach(name snappy lz4 zstd)
    find_library(COPPICE_lib${name}.a NAMES lib${name}.a ${name} REQUIRED)
    list(APPEND COPPICE_ROCKSDB_LIBS ${COPPICE_lib${name}.a})
  endforeach()
  # The store compresses with neither of these, and Debian's policy forbids embedding them.
  find_library(COPPICE_ZLIB z REQUIRED)
  find_library(COPPICE_BZIP2 bz2 REQUIRED)
  list(APPEND COPPICE_ROCKSDB_LIBS ${COPPICE_ZLIB} ${COPPICE_BZIP2})
endif()

coppice_library(mvcc_rocksdb
  SOURCES
    rocksdb/compaction_space.cc
    rocksdb/directory_sync.cc
    rocksdb/disk_space.cc
    rocksdb/flush_thread.cc
    rocksdb/garbage_collector.cc
    rocksdb/large_write.cc
    rocksdb/merges.cc
    rocksdb/open_snapshots.cc
    rocksdb/reclaim.cc
    rocksdb/space_keeper.cc
    rocksdb/private_files.cc rocksdb/rocksdb_engine.cc
    rocksdb/rocksdb_activity.cc
    rocksdb/rocksdb_checkpoint.cc
    rocksdb/rocksdb_faults.cc
    rocksdb/rocksdb_log.cc
    rocksdb/rocksdb_merger.cc
    rocksdb/rocksdb_options.cc
    rocksdb/rocksdb_reader.cc
    rocksdb/rocksdb_space.cc
    rocksdb/rocksdb_threads.cc
    rocksdb/table_boundaries.cc
    rocksdb/table_catalog.cc
    rocksdb/table_contents.cc
    rocksdb/table_layout.cc
    rocksdb/table_loader.cc
  DEPS mvcc base ${COPPICE_ROCKSDB_LIBS} Threads::Threads ${CMAKE_DL_LIBS})

# The reference that tests and the simulator compare the store with: none of its code.
coppice_library(mvcc_model
  SOURCES testing/kv.cc testing/model.cc
  DEPS mvcc_types)

coppice_library(mvcc_testing
  SOURCES testing/generator.cc testing/harness.cc testing/life.cc
  DEPS mvcc_model mvcc_rocksdb)

coppice_test(mvcc_test
  SOURCES
    apply_test.cc
    attached_test.cc
    codec_test.cc
    compaction_test.cc
    cost_test.cc
    hash_test.cc
    long_read_test.cc
    memory_use_test.cc
    old_revision_test.cc
    read_failure_test.cc
    ring_test.cc
    rows_test.cc
    snapshots_test.cc
    store_test.cc
    values_test.cc
    index/btree_test.cc
    rocksdb/merges_test.cc
    rocksdb/rocksdb_checkpoint_test.cc
    rocksdb/rocksdb_engine_test.cc
    rocksdb/rocksdb_space_test.cc
  DEPS mvcc_testing)

coppice_test(mvcc_space_test
  SOURCES quota_test.cc rocksdb/directory_sync_test.cc rocksdb/full_disk_test.cc
          rocksdb/garbage_collector_test.cc
          rocksdb/large_write_test.cc
  DEPS mvcc_testing)

coppice_test(mvcc_resize_test
  SOURCES resize_test.cc
  DEPS mvcc_testing)

coppice_test(mvcc_key_usage_test
  SOURCES key_usage_test.cc
  DEPS mvcc_testing)

coppice_test(mvcc_deletes_test
  SOURCES deletes/delete_table_test.cc deletes/key_revisions_test.cc
  DEPS mvcc_testing)

coppice_test(mvcc_stamps_test
  SOURCES stamps/stamps_test.cc
  DEPS mvcc)

coppice_test(mvcc_model_test LONG
  SOURCES model_test.cc
  DEPS mvcc_testing)

# It looks at the process's memory, of which sanitizers keep what was freed.
if(NOT COPPICE_SANITIZE)
  coppice_test(mvcc_life_test LONG
    SOURCES life_test.cc
    DEPS mvcc_testing)
  coppice_test(mvcc_footprint_test
    SOURCES footprint_test.cc
    DEPS mvcc_testing allocator)
endif()

coppice_test(mvcc_concurrency_test
  SOURCES concurrency_test.cc install_test.cc load/row_loader_test.cc write_behind_engine_test.cc
  DEPS mvcc_testing
  LABELS threads)
