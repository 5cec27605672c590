# The seam between the simulated world and its clients (ports.h), and what both sides count.
coppice_library(sim_coverage
  SOURCES coverage.cc
  DEPS base)

add_subdirectory(checks)
add_subdirectory(clients)

# The production's processes on simulated machines (docs/internals/simulator.md).
coppice_library(sim
  SOURCES client.cc committed_log.cc disk.cc durability.cc elections.cc faults.cc grpc_server.cc machine.cc members.cc network.cc plan.cc process.cc
          lifetime_checker.cc read_lease_faults.cc regions.cc safety.cc scheduler.cc shrink.cc snapshots.cc streams.cc traffic.cc transport.cc run.cc world.cc
          trace_file.cc volume_loss.cc world_settle.cc
          attach/clients.cc attach/etcd.cc attach/etcd_ports.cc attach/history.cc attach/world.cc
  DEPS backup sim_clients sim_coverage voter learner proxy disk mvcc mvcc_rocksdb base)

coppice_binary(coppice-sim
  SOURCES main.cc jobs.cc
  DEPS sim process allocator)

coppice_test(sim_test LONG
  SOURCES machine_test.cc network_test.cc run_test.cc
  DEPS sim
  TIMEOUT 600)

coppice_test(sim_tree_test LONG
  SOURCES tree_test.cc
  DEPS sim)

coppice_test(sim_distance_test
  SOURCES far_voters_test.cc slow_learners_test.cc
  DEPS sim)

coppice_test(sim_streams_test
  SOURCES lifetime_checker_test.cc streams_test.cc
  DEPS sim)

coppice_library(sim_mutants
  SOURCES hunt.cc mutants.cc
  DEPS sim)

coppice_test(sim_hunt_test
  SOURCES hunt_test.cc
  DEPS sim_mutants)

# The production's code with a mistake planted in it. The sources that hold the switches
# (common/base/mutant.h) are compiled once more, with them; all else is the libraries'. A library's own
# copy of such a source stays out of the program, as the linker takes from a library only what is
# still missing. So each of these sources is compiled by itself there.
if(NOT COPPICE_SANITIZE)
  set(mutated
    common/api/leader_monitor.cc
    common/api/request_stream.cc
    common/api/watch/watch_session.cc
    common/api/watch/watch_session_rights.cc
    common/mvcc/apply.cc
    common/mvcc/compaction.cc
    common/node/requests/leader_forwarder.cc
    common/node/services/lease_service.cc
    common/node/services/watch_service.cc
    common/node/requests/long_reads.cc
    common/node/requests/reads.cc
    common/node/core/replica_core.cc
    common/node/requests/state_access.cc
    common/node/snapshot/state_fetcher.cc
    common/raft/core.cc
    common/raft/election.cc
    common/raft/leader.cc
    common/raft/membership.cc
    common/raft/pulse.cc
    common/raft/quorum.cc
    common/raft/read_rounds.cc
    common/raft/reads.cc
    common/replica/lessor.cc
    common/replica/read/read_gate.cc
    common/replica/read/read_queue.cc
    common/replica/read_lease/authority.cc
    common/replica/read_lease/footprint.cc
    common/replica/read_lease/holder.cc
    common/replica/watch/watch_hub.cc
    common/wal/recovery.cc
    common/wal/segment.cc
    common/wal/wal.cc
    proxy/requests/coalescer.cc
    proxy/watch/inner_ranges.cc
    proxy/pool/pool.cc
    proxy/requests/proxy_node.cc
    proxy/routing/router.cc
    proxy/watch/watch_mux.cc
    proxy/watch/watch_mux_moves.cc
    proxy/watch/watch_subscription.cc
    proxy/watches.cc
    voter/attach/barrier.cc
    voter/attach/copier.cc
    voter/attach/feed.cc
    voter/attach/fence.cc
    voter/attach/relay.cc
    voter/attach/rounds.cc
    voter/membership/directories.cc
    voter/membership/member_rules.cc
    voter/peers.cc
    voter/raft_driver.cc
    voter/raft_log.cc
    voter/voter.cc)
  list(TRANSFORM mutated PREPEND "${CMAKE_SOURCE_DIR}/")
  foreach(source ${mutated})
    get_filename_component(folder ${source} DIRECTORY)
    if(NOT EXISTS ${folder}/CMakeLists.txt)
      get_filename_component(folder ${folder} DIRECTORY)
    endif()
    set_source_files_properties(${source} DIRECTORY ${folder} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  endforeach()
  add_executable(coppice-sim-mutants EXCLUDE_FROM_ALL mutants_main.cc jobs.cc ${mutated})
  target_compile_definitions(coppice-sim-mutants PRIVATE COPPICE_MUTANTS)
  target_link_libraries(coppice-sim-mutants PRIVATE sim sim_mutants raft_sim process allocator)
  coppice_precompiled(coppice-sim-mutants coppice_pch FALSE)
endif()
