find_package(CLI11 REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(yaml-cpp REQUIRED)
if(NOT TARGET yaml-cpp)  # version 0.8 renamed the target
  add_library(yaml-cpp INTERFACE IMPORTED)
  target_link_libraries(yaml-cpp INTERFACE yaml-cpp::yaml-cpp)
endif()

coppice_library(process_signals SOURCES signals.cc DEPS io base)

coppice_library(process
  SOURCES before_start.cc command_line.cc data_dir.cc flags.cc identity.cc listen_check.cc logging.cc posix_host.cc
          process_metrics.cc restored.cc runtime.cc store_place.cc tls_flags.cc
          config_file.cc flag_values.cc help_sections.cc http_flags.cc initial_cluster.cc joined_file.cc wal_link.cc
          listen_flags.cc listeners.cc startup_probes.cc auth_flags.cc peer_trust.cc
          tracing.cc tracing_flags.cc page_logins.cc upstream_check.cc rules_floor.cc memory_flags.cc
  DEPS process_signals auth_tokens replica api rpc tls trace io base CLI11::CLI11 OpenSSL::Crypto yaml-cpp)

coppice_test(process_test
  SOURCES data_dir_test.cc flags_test.cc identity_test.cc listen_check_test.cc posix_host_test.cc store_place_test.cc
          command_line_test.cc flag_values_test.cc initial_cluster_test.cc auth_flags_test.cc
          page_logins_test.cc peer_trust_test.cc signals_test.cc memory_flags_test.cc
  DEPS process disk)

# Programs that link this allocate with jemalloc, from its static archive: no library more to load.
# Sanitizers bring an allocator of their own.
if(COPPICE_SANITIZE)
  coppice_library(allocator SOURCES allocator_sanitizer.cc)
else()
  find_library(JEMALLOC_ARCHIVE NAMES jemalloc_pic jemalloc REQUIRED)
  coppice_library(allocator
    SOURCES allocator.cc
    DEPS ${JEMALLOC_ARCHIVE} ${CMAKE_DL_LIBS} m)
  coppice_test(allocator_test
    SOURCES allocator_test.cc huge_page_policy_test.cc
    DEPS allocator)
  coppice_test(hang_test SOURCES hang_test.cc DEPS process)  # replaces operator new
endif()
