find_package(nlohmann_json 3.11 REQUIRED)
find_package(OpenSSL 3 REQUIRED)

coppice_library(ctl
  SOURCES
    auth_commands.cc passwords.cc role_commands.cc user_commands.cc
    cluster_commands.cc endpoint_commands.cc flags.cc kv_commands.cc lease_commands.cc lock_commands.cc member_commands.cc
    attach_commands.cc attach_text.cc mirror_command.cc read_lease_commands.cc
    printer.cc printer_fields.cc
    printer_simple.cc requests.cc restore.cc session.cc snapshot_commands.cc text.cc
    top_command.cc top_screen.cc
    txn_command.cc unused_flags.cc
    watch_command.cc watch_interactive.cc server_probe.cc child.cc leased_child.cc process_tree.cc
    catalog.cc completion_command.cc help_commands.cc discovery.cc printer_protobuf.cc progress_bar.cc
    check_commands.cc maintenance_commands.cc server_metrics.cc tls_probe.cc write_load.cc
    history/extract.cc history/plan.cc
    history/reader.cc history/recovery.cc history/replay.cc history/span_flags.cc history/spool.cc
    history/space_budget.cc history/space_guard.cc history/space_probe.cc
    history/undo_command.cc history/writer.cc
    history/times.cc history/watch_batches.cc backup_file.cc backup_output.cc backup_source.cc
    archive/archived_history.cc archive/open_archive.cc archive/scratch_directory.cc
    offline/overlay_engine.cc offline/replay_log.cc offline/stopped_node.cc input_text.cc cluster_summary.cc
    # These use nlohmann::json, which is compiled once if they share a unity source.
    du_command.cc printer_json.cc top_text.cc history/diff_command.cc
    history/history_command.cc history/summary.cc archive/archive_commands.cc
  DEPS client archive_s3 backup process mvcc_rocksdb state wal disk base nlohmann_json::nlohmann_json absl::strings
       io ui_json OpenSSL::SSL)

# Loading the shared libraries of gRPC, Protobuf and Abseil takes longer than a request, so their
# archives are linked where Debian has them. A process must have one copy of each: the group resolves
# all that our libraries need, and the linker then drops the shared libraries that follow it.
set(static_grpc "")
if(NOT COPPICE_GRPC_PACKAGES AND NOT COPPICE_SANITIZE)
  get_filename_component(folder "${GRPCPP_LIBRARY}" DIRECTORY)
  file(GLOB abseil "${folder}/libabsl_*.a")
  # Debian 13's shared RE2 would load the shared Abseil.
  set(archives grpc++ grpc gpr upb address_sorting re2 protobuf absl_base)
  list(TRANSFORM archives REPLACE ".+" "${folder}/lib\\0.a")
  file(GLOB found ${archives})
  list(SORT archives)
  if(found STREQUAL archives)
    coppice_linked_libraries(ours ctl)
    set(static_grpc -Wl,--as-needed,--start-group ${ours} ${archives} ${abseil} -Wl,--end-group cares)
  endif()
endif()

coppice_binary(coppicectl
  SOURCES main.cc
  DEPS ${static_grpc} ctl)

target_compile_options(ctl PRIVATE ${COPPICE_TOOL_FLAGS})
target_compile_options(coppicectl PRIVATE ${COPPICE_TOOL_FLAGS})

coppice_test(ctl_test
  SOURCES flags_test.cc printer_test.cc requests_test.cc text_test.cc unused_flags_test.cc
          catalog_test.cc discovery_test.cc progress_bar_test.cc watch_test.cc write_load_test.cc
          attach_text_test.cc cluster_summary_test.cc printer_output_test.cc
          top_text_test.cc history/plan_test.cc history/space_budget_test.cc history/times_test.cc
          offline/overlay_engine_test.cc
  DEPS ctl)
