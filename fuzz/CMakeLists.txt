# Targets for hostile bytes (target.h). The preset `asan-ubsan` (clang++-14) has a libFuzzer program
# of each, build-asan/bin/fuzz-NAME, all by the target `fuzzers`; deploy/fuzz.py runs them. Every
# preset replays the seeds and the kept inputs as a unit test.

option(COPPICE_FUZZ "Build libFuzzer programs (clang only)" OFF)

set(fuzz_deps_edge api api_gateway api_watch_edge replica watch mvcc coppice_proto)
set(fuzz_deps_transport links api io raft replica read_lease read_lease_wire watch mvcc)
set(fuzz_deps_wal wal disk)
set(fuzz_deps_registry leader replica read_lease_wire ui mvcc)
set(fuzz_deps_keys api mvcc_types trace io process_values)
set(fuzz_deps_requests api api_watch auth mvcc proxy_core coppice_proto)
set(fuzz_deps_tls tls io)
set(fuzz_deps_tokens auth auth_tokens)
set(fuzz_deps_archive archive)

set(sources_edge edge.cc edge_http1.cc edge_node.cc reply_checker.cc)
set(sources_transport transport.cc frame_checks.cc lease_feed.cc)
set(sources_wal wal.cc)
set(sources_registry registry.cc)
set(sources_keys keys.cc)
set(sources_requests requests.cc)
set(sources_tls tls.cc)
set(sources_tokens tokens.cc)
set(sources_archive archive.cc)

set(fuzz_targets edge transport wal registry keys requests tls tokens archive)

if(COPPICE_FUZZ)
  add_custom_target(fuzzers)
  # What libFuzzer steers by, in the code that the bytes reach; all else would only be slower.
  set(steered api_wire api_watch_edge rpc)
  foreach(name IN LISTS fuzz_targets)
    list(APPEND steered ${fuzz_deps_${name}})
  endforeach()
  list(REMOVE_DUPLICATES steered)
  list(REMOVE_ITEM steered coppice_proto)
  foreach(library IN LISTS steered)
    target_compile_options(${library} PRIVATE
      -fsanitize-coverage=inline-8bit-counters,indirect-calls,trace-cmp,pc-table)
  endforeach()
  foreach(name IN LISTS fuzz_targets)
    string(SUBSTRING ${name} 0 1 first)
    string(TOUPPER ${first} first)
    string(SUBSTRING ${name} 1 -1 others)
    coppice_binary(fuzz-${name} SOURCES main.cc ${sources_${name}} DEPS ${fuzz_deps_${name}})
    target_compile_definitions(fuzz-${name} PRIVATE COPPICE_FUZZ_TARGET=${first}${others}Target)
    target_link_options(fuzz-${name} PRIVATE -fsanitize=fuzzer)
    add_dependencies(fuzzers fuzz-${name})
  endforeach()
endif()

set(all_sources corpus_test.cc)
set(all_deps)
foreach(name IN LISTS fuzz_targets)
  list(APPEND all_sources ${sources_${name}})
  list(APPEND all_deps ${fuzz_deps_${name}})
endforeach()
list(REMOVE_DUPLICATES all_deps)
coppice_test(fuzz_corpus_test
  SOURCES ${all_sources}
  DEPS ${all_deps}
  APART)
