# coppice-bench: every bench/*_bench.cc in one program.
find_package(benchmark REQUIRED)

file(GLOB bench_sources CONFIGURE_DEPENDS "${CMAKE_CURRENT_SOURCE_DIR}/*_bench.cc")

# With the allocator that the servers have.
set(bench_deps allocator benchmark::benchmark)
foreach(part base raft io disk wal mvcc_types mvcc mvcc_rocksdb replica rpc api rpc_test_service
             mvcc_testing watch api_watch proxy_core proxy)
  if(TARGET ${part})
    get_target_property(kind ${part} TYPE)
    if(kind STREQUAL "STATIC_LIBRARY")
      list(APPEND bench_deps ${part})
    endif()
  endif()
endforeach()

coppice_binary(coppice-bench SOURCES main.cc ${bench_sources} DEPS ${bench_deps} APART)

# A store's months in minutes.
coppice_binary(coppice-store-life SOURCES store_life.cc DEPS allocator mvcc_testing)
