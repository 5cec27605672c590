coppice_library(raft
  SOURCES
    core.cc
    election.cc
    follower.cc
    invariants.cc
    leader.cc
    log.cc
    membership.cc
    messages.cc
    progress.cc
    pulse.cc
    quorum.cc
    read_rounds.cc
    reads.cc
    successor.cc
    types.cc
  DEPS base)

coppice_library(raft_sim
  SOURCES testing/sim_cluster.cc testing/sim_nemesis.cc testing/sim_safety.cc
  DEPS raft)

coppice_test(raft_random_test LONG
  SOURCES random_test.cc
  DEPS raft_sim)

coppice_test(raft_distance_test
  SOURCES distance_test.cc
  DEPS raft_sim)

coppice_test(raft_scenario_test
  SOURCES scenario_test.cc testing/scenario.cc testing/scenario_print.cc
  DEPS raft)

coppice_test(raft_test
  SOURCES
    core_test.cc
    health_test.cc
    log_test.cc
    messages_test.cc
    progress_test.cc
    pulse_test.cc
    quorum_test.cc
    reads_test.cc
    slow_apply_test.cc
    snapshot_test.cc
  DEPS raft)
