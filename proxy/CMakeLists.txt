# Routing and read coalescing: pure.
coppice_library(proxy_core
  SOURCES requests/coalescer.cc pool/connection_plan.cc routing/hedge_policy.cc routing/outlier.cc
          routing/read_costs.cc routing/backend_table.cc routing/read_chooser.cc routing/watch_chooser.cc
          routing/write_chooser.cc pool/backend_waits.cc grpc_proxy/resolver_lease.cc
  DEPS api load mvcc_types replica trace base)

include(watch.cmake)

find_package(nlohmann_json 3.11 REQUIRED)

# The loops of a proxy, and what is around them.
coppice_library(proxy
  SOURCES pool/cluster_guard.cc pool/dialer.cc pool/discovery.cc pool/extra_links.cc flags.cc requests/member_calls.cc
          requests/member_list.cc pool/pool.cc proxy.cc requests/proxy_node.cc requests/shared_answers.cc requests/shared_read.cc
          requests/hedger.cc pool/registrar.cc status_page.cc requests/term_floor.cc
          pool/watch_placement.cc requests/revision_gate.cc requests/trip_delays.cc requests/wants.cc watches.cc
          grpc_proxy/equivalent_commands.cc grpc_proxy/flags.cc grpc_proxy/given_flags.cc grpc_proxy/resolver_entry.cc
  DEPS ui proxy_core proxy_watch api_frontend api_watch_edge links process rpc api replica io base
       nlohmann_json::nlohmann_json)

coppice_binary(coppice-proxy
  SOURCES main.cc
  DEPS proxy allocator)

coppice_test(proxy_core_test
  SOURCES requests/coalescer_test.cc pool/connection_plan_test.cc routing/hedge_policy_test.cc
          routing/outlier_test.cc routing/backend_table_test.cc routing/read_chooser_test.cc
          routing/watch_chooser_test.cc routing/write_chooser_test.cc requests/waiting_groups_test.cc
          pool/backend_waits_test.cc grpc_proxy/resolver_lease_test.cc
  DEPS proxy_core)

coppice_test(proxy_test
  SOURCES requests/hedging_test.cc requests/member_calls_test.cc pool/pool_test.cc requests/proxy_node_test.cc
          requests/regions_test.cc routing/bursts_test.cc routing/costly_reads_test.cc requests/term_floor_test.cc
          requests/revision_gate_test.cc pool/extra_links_test.cc pool/many_proxies_test.cc grpc_proxy/flags_test.cc
  DEPS proxy)
