# Routing and read coalescing: pure.
coppice_library(proxy_core
  SOURCES coalescer.cc connection_plan.cc hedge_policy.cc outlier.cc router.cc
  DEPS api mvcc_types replica trace base)

include(watch.cmake)

# The loops of a proxy, and what is around them.
coppice_library(proxy
  SOURCES cluster_guard.cc dialer.cc discovery.cc flags.cc member_calls.cc member_list.cc pool.cc
          proxy.cc proxy_node.cc proxy_node_auth.cc proxy_node_hedging.cc registrar.cc
          status_page.cc term_floor.cc watch_placement.cc watches.cc
  DEPS ui proxy_core proxy_watch api_gateway api_lock api_watch_edge links process rpc api replica io base)

coppice_binary(coppice-proxy
  SOURCES main.cc
  DEPS proxy allocator)

coppice_test(proxy_core_test
  SOURCES coalescer_test.cc connection_plan_test.cc hedge_policy_test.cc outlier_test.cc
          pacer_test.cc router_test.cc
  DEPS proxy_core)

coppice_test(proxy_test
  SOURCES hedging_test.cc member_calls_test.cc pool_test.cc proxy_node_test.cc regions_test.cc
          term_floor_test.cc
  DEPS proxy)
