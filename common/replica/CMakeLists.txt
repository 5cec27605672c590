coppice_library(replica
  SOURCES
    lineage.cc
    membership.cc
    replica_wire.cc
    read/pacer.cc
    read/read_gate.cc
    read/read_queue.cc
    registry/registration.cc
    registry/registry.cc
    registry/registry_feed.cc
    registry/registry_follower.cc
    registry/registry_renewer.cc
    tail/tail_sink.cc
    tail/tail_source.cc
    tail/upstream_list.cc
    tail/zone_plan.cc
    version/cluster_version.cc
    ../migration/url_fragments.cc
  DEPS base)
target_link_libraries(replica PRIVATE coppice_control)

coppice_test(replica_test
  SOURCES
    lineage_test.cc
    membership_test.cc
    replica_wire_test.cc
    read/pacer_test.cc
    read/read_gate_test.cc
    read/read_queue_test.cc
    read/read_slack_test.cc
    registry/registry_feed_test.cc
    registry/registry_test.cc
    tail/tail_choice_test.cc
    tail/tail_credit_test.cc
    tail/tail_search_test.cc
    tail/tail_sink_test.cc
    tail/tail_source_test.cc
    tail/overflow_test.cc
    tail/zone_plan_test.cc
    tail/zone_relay_test.cc
  DEPS replica
  APART)

coppice_test(replica_sim_test LONG
  SOURCES read/gate_sim_test.cc tail/tail_sim_test.cc
  DEPS replica
  APART)

# What a log tail connection carries, and the list itself. Neither needs a store.
coppice_library(read_lease_wire
  SOURCES read_lease/messages.cc read_lease/prefixes.cc
  DEPS mvcc_types base fmt::fmt absl::strings)

coppice_library(read_lease
  SOURCES
    read_lease/agent.cc
    read_lease/footprint.cc
    read_lease/grantor.cc
    read_lease/holder.cc
  DEPS read_lease_wire mvcc base)

coppice_test(read_lease_test
  SOURCES
    read_lease/footprint_test.cc
    read_lease/grantor_test.cc
    read_lease/holder_test.cc
    read_lease/messages_test.cc
    read_lease/prefixes_test.cc
    read_lease/validity_test.cc
  DEPS read_lease mvcc_testing)

# The watch path at voters and learners. watch_wire is what a proxy needs of it too.
coppice_library(watch_wire
  SOURCES watch/range_index.cc watch/watch_events.cc watch/watch_wire.cc watch/watcher_set.cc
  DEPS mvcc_types base)

coppice_library(watch
  SOURCES
    watch/history_planner.cc
    watch/quiet_proofs.cc
    watch/shared_events.cc
    watch/watch_connection.cc
    watch/watch_history.cc
    watch/watch_hub.cc
    watch/watch_index.cc
  DEPS watch_wire mvcc)

coppice_test(watch_test
  SOURCES
    watch/quiet_proofs_test.cc
    watch/range_index_test.cc
    watch/shared_events_test.cc
    watch/watch_connection_test.cc
    watch/watch_history_test.cc
    watch/watch_hub_random_test.cc
    watch/watch_hub_test.cc
    watch/watch_index_test.cc
    watch/watch_lookup_test.cc
    watch/watch_memory_test.cc
    watch/watch_wire_test.cc
  DEPS watch mvcc_testing)
