coppice_library(client_core
  SOURCES core.cc credentials.cc endpoints.cc keep_alive.cc key_ledger.cc retry.cc
          session_revision.cc watch_resume.cc
  DEPS base)

# g++ 12 with TSan sees uninitialized members where a std::variant's other alternative is moved.
if(COPPICE_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set_source_files_properties(core.cc PROPERTIES COMPILE_OPTIONS -Wno-maybe-uninitialized)
endif()

coppice_test(client_core_test
  SOURCES core_test.cc core_watch_test.cc credentials_test.cc endpoints_test.cc retry_test.cc
          keep_alive_test.cc key_ledger_test.cc session_revision_test.cc
  DEPS client_core)

coppice_test(client_core_random_test LONG
  SOURCES core_random_test.cc
  DEPS client_core)

# The cache without its connections, which the simulator runs too.
coppice_library(client_cache
  SOURCES cache_contents.cc cache_core.cc cache_floors.cc cache_listing.cc cache_reads.cc
  DEPS client_core coppice_proto base)

coppice_test(client_cache_test
  SOURCES cache_core_test.cc cache_recovery_test.cc cache_floors_test.cc cache_reads_test.cc
  DEPS client_cache)

coppice_library(client
  SOURCES cache_driver.cc cache_stream.cc caches.cc client.cc driver.cc driver_login.cc stubs.cc watcher.cc
          contender.cc election.cc lease.cc mutex.cc renewer.cc rpc_calls.cc session.cc sweeper.cc
  DEPS client_cache client_core coppice_proto_grpc absl::synchronization)

if(COPPICE_BUILD_TESTS)
  add_subdirectory(examples)
endif()

coppice_test(client_test
  SOURCES caches_test.cc client_test.cc login_test.cc
  DEPS client)

if(COPPICE_BUILD_PROGRAMS)
  add_subdirectory(ctl)
endif()
