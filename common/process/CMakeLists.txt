find_package(CLI11 REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(yaml-cpp REQUIRED)
if(NOT TARGET yaml-cpp)  # version 0.8 renamed the target
  add_library(yaml-cpp INTERFACE IMPORTED)
  target_link_libraries(yaml-cpp INTERFACE yaml-cpp::yaml-cpp)
endif()

coppice_library(process_signals SOURCES signals.cc DEPS io base)

coppice_library(process_values
  SOURCES flags/flag_values.cc flags/limits_parser.cc
  DEPS load base)

coppice_library(process
  SOURCES before_start.cc flags/command_line.cc data_dir/data_dir.cc flags/flags.cc data_dir/identity.cc
          listen_check.cc logging.cc posix_host.cc thread_worker.cc process_metrics.cc data_dir/restored.cc runtime.cc
          data_dir/store_place.cc flags/tls_flags.cc flags/config_file.cc
          flags/help_sections.cc data_dir/initial_cluster.cc data_dir/joined_file.cc
          data_dir/wal_link.cc listeners.cc startup_probes.cc flags/auth_flags.cc
          flags/peer_trust.cc tracing.cc flags/tracing_flags.cc page_logins.cc upstream_check.cc
          data_dir/rules_floor.cc data_dir/served_mark.cc flags/memory_flags.cc flags/limits_file.cc log_writers.cc
          memory_limit_watch.cc quota_time.cc worker_times.cc flags/unsupported_flags.cc srv_peers.cc
          flags/access_flags.cc flags/config_check.cc flags/environment.cc flags/ignored_settings.cc flags/near_miss.cc
          flags/shared_flags.cc
  DEPS process_signals process_values auth_tokens replica api rpc tls trace io base CLI11::CLI11 OpenSSL::Crypto yaml-cpp)

coppice_test(process_test
  SOURCES data_dir/data_dir_test.cc flags/flags_test.cc data_dir/identity_test.cc listen_check_test.cc
          posix_host_test.cc data_dir/store_place_test.cc data_dir/served_mark_test.cc
          flags/command_line_test.cc flags/flag_values_test.cc
          data_dir/initial_cluster_test.cc flags/auth_flags_test.cc page_logins_test.cc
          flags/peer_trust_test.cc signals_test.cc flags/memory_flags_test.cc log_queue_test.cc
          worker_times_test.cc srv_peers_test.cc flags/near_miss_test.cc
  DEPS process disk)

coppice_test(limits_file_test SOURCES flags/limits_file_test.cc DEPS process)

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
