# What the tiers that hold a store share.
coppice_library(node
  SOURCES admin_service.cc applier.cc auth_service.cc backup_service.cc catch_up.cc cluster_service.cc enrollment.cc erase_pace.cc facts_board.cc hash_service.cc
          io_node.cc io_services.cc kv_service.cc leader_forwarder.cc lease_service.cc maintenance_service.cc
          range_parts.cc read_grant.cc reads.cc replica_core.cc side_work.cc state_access.cc state_fetcher.cc state_rows.cc state_sender.cc
          store_tier.cc store_upkeep.cc tail_server.cc watch_service.cc
  DEPS backup links process api state replica lessor watch api_gateway api_lock api_watch_edge mvcc io base)

coppice_test(node_test
  SOURCES authorizer_test.cc backup_service_test.cc erase_pace_test.cc maintenance_service_test.cc pending_writes_test.cc
          read_grant_test.cc reads_test.cc replica_core_test.cc side_work_test.cc state_rows_test.cc
          store_upkeep_test.cc watch_service_test.cc
  DEPS node disk mvcc_testing)
