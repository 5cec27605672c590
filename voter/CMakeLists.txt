# The parts of a Leadership that need no Raft and no I/O.
coppice_library(leader
  SOURCES
    leader/authority.cc
    leader/held_writes.cc
    leader/lease_ages.cc
    leader/lessor.cc
    leader/registry_keeper.cc
    leader/session_keeper.cc
    leader/version_keeper.cc
  DEPS read_lease replica auth mvcc api io base)

coppice_test(lessor_test
  SOURCES leader/lessor_test.cc leader/lessor_delay_test.cc leader/lessor_handover_test.cc
  DEPS leader mvcc_testing)

coppice_test(leader_test
  SOURCES
    leader/agent_test.cc
    leader/authority_test.cc
    leader/held_writes_test.cc
    leader/registry_keeper_test.cc
    leader/session_keeper_test.cc
    leader/version_keeper_test.cc
  DEPS leader mvcc_testing)

coppice_library(voter
  SOURCES
    departure.cc
    leader_link.cc
    peer_metrics.cc
    peer_request.cc
    peers.cc
    proposals.cc
    raft_driver.cc
    raft_log.cc
    bootstrap/srv_discovery.cc
    voter.cc
    attach/barrier.cc
    attach/calls.cc
    attach/connections.cc
    attach/copier.cc
    attach/cutover.cc
    attach/cutover_machine.cc
    attach/download.cc
    attach/driver.cc
    attach/feed.cc
    attach/fence.cc
    attach/flags.cc
    attach/follower.cc
    attach/grpc_link.cc
    attach/inspector.cc
    attach/loader.cc
    attach/member_check.cc
    attach/monitor.cc
    attach/relay.cc
    attach/rounds.cc
    attach/rules_reader.cc
    attach/scrape.cc
    attach/snapshot.cc
    attach/survey.cc
    attach/users.cc
    bootstrap/admission.cc
    bootstrap/boot.cc
    bootstrap/first_start.cc
    bootstrap/initial_flags.cc
    bootstrap/joining.cc
    bootstrap/new_cluster.cc
    bootstrap/prepare_directories.cc
    bootstrap/recover_members.cc
    bootstrap/restored_state.cc
    bootstrap/revision_bump.cc
    config/etcd_flags.cc
    config/feature_gates.cc
    config/flags.cc
    leader/leadership.cc
    maintenance/auto_compactor.cc
    maintenance/corruption_check.cc
    maintenance/hash_comparison.cc
    maintenance/hash_verdict.cc
    maintenance/initial_check.cc
    maintenance/log_budget.cc
    maintenance/own_commands.cc
    maintenance/space_policy.cc
    maintenance/space_watch.cc
    membership/cluster.cc
    membership/directories.cc
    membership/forced_file.cc
    membership/member_changes.cc
    membership/member_rules.cc
    membership/outdated.cc
    stamps/stamper.cc
    stamps/voter_clocks.cc
  DEPS leader node state raft wal disk mvcc_rocksdb replica backup api rpc tls io base)

coppice_test(voter_test
  SOURCES
    leader_contact_test.cc
    proposals_test.cc
    raft_driver_sync_test.cc
    raft_driver_test.cc
    bootstrap/srv_discovery_test.cc
    reopen_turn_test.cc
    slow_leader_test.cc
    bootstrap/admission_test.cc
    bootstrap/boot_test.cc
    bootstrap/new_cluster_test.cc
    bootstrap/recover_members_test.cc
    config/flags_test.cc
    maintenance/auto_compactor_test.cc
    maintenance/hash_verdict_test.cc
    maintenance/log_budget_test.cc
    maintenance/space_policy_test.cc
    maintenance/space_watch_test.cc
    membership/cluster_test.cc
    membership/directories_test.cc
    membership/member_rules_test.cc
    membership/silence_test.cc
  DEPS voter)

coppice_test(attach_test
  SOURCES attach/checks_test.cc attach/copier_test.cc attach/cutover_machine_test.cc
          attach/connections_test.cc attach/fence_test.cc attach/unreadable_test.cc
          attach/monitor_test.cc attach/barrier_test.cc attach/users_test.cc
          attach/member_check_test.cc attach/follower_test.cc attach/snapshot_test.cc
  DEPS voter mvcc_testing)

coppice_test(stamper_test
  SOURCES stamps/stamper_test.cc
  DEPS voter)

coppice_test(outdated_test
  SOURCES membership/outdated_test.cc
  DEPS voter)

coppice_test(quota_gate_test
  SOURCES quota_gate_test.cc
  DEPS mvcc)

coppice_test(peer_metrics_test
  SOURCES peer_metrics_test.cc
  DEPS voter)

coppice_binary(coppice-voter
  SOURCES main.cc
  DEPS voter allocator)
