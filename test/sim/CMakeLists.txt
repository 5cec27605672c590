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
          lasting.cc metric_coverage.cc policy_coverage.cc quiet.cc trace_file.cc volume_loss.cc world_settle.cc
          attach/clients.cc attach/etcd.cc attach/etcd_ports.cc attach/history.cc attach/world.cc
          attach/etcd_users.cc attach/rival.cc attach/tenant.cc
          served_revision.cc stamp_checker.cc
          archive/archive.cc archive/check_exports.cc
          replace/archived_states.cc replace/histories.cc replace/reader.cc replace/world.cc replace/writer.cc
  DEPS backup sim_clients sim_coverage voter learner proxy disk mvcc mvcc_rocksdb base)

coppice_binary(coppice-sim
  SOURCES main.cc jobs.cc
  DEPS sim process allocator)

coppice_test(sim_test LONG
  SOURCES machine_test.cc network_test.cc run_test.cc
  DEPS sim
  TIMEOUT 1800)  # it needs five minutes of one core under ASan

coppice_test(sim_tree_test LONG
  SOURCES tree_test.cc
  DEPS sim)

coppice_test(sim_archive_test LONG
  SOURCES archive/faults_test.cc archive/restart_test.cc
  DEPS sim)

coppice_test(sim_distance_test
  SOURCES degraded_test.cc far_voters_test.cc slow_learners_test.cc slow_voters_test.cc
  DEPS sim)

coppice_test(sim_streams_test
  SOURCES attach/history_test.cc lifetime_checker_test.cc streams_test.cc
  DEPS sim)

coppice_library(sim_mutants
  SOURCES hunt.cc mutants.cc
  DEPS sim)

coppice_test(sim_hunt_test
  SOURCES hunt_test.cc
  DEPS sim_mutants)

if(COPPICE_MUTANTS)
  coppice_binary(coppice-sim-mutants
    SOURCES mutants_main.cc jobs.cc
    DEPS sim sim_mutants raft_sim process allocator)
endif()
