# The proxy's watches.
coppice_library(proxy_watch
  SOURCES
    watch/catch_ups.cc
    watch/feeds.cc
    watch/live_watchers.cc
    watch/mux_client.cc
    watch/mux_server.cc
    watch/sink_marks.cc
    watch/upstreams.cc
    watch/watch_mux.cc
    watch/watch_subscription.cc
  DEPS watch_wire mvcc_types base)

coppice_test(proxy_watch_test
  SOURCES
    watch/cancellations_test.cc
    watch/compacted_starts_test.cc
    watch/feeds_test.cc
    watch/mux_groups_test.cc
    watch/watch_fan_out_test.cc
    watch/watch_mux_flow_test.cc
    watch/watch_mux_moves_test.cc
    watch/watch_mux_random_test.cc
    watch/watch_mux_test.cc
    watch/watch_replay_test.cc
    watch/watch_stream_test.cc
  DEPS proxy_core proxy_watch watch api_watch mvcc_testing)
if(COPPICE_BUILD_TESTS)
  # Under ASan it is the slowest of the quick tests, so ctest should start it early.
  set_tests_properties(proxy_watch_test PROPERTIES COST 50)
endif()
