# The properties of docs/internals/simulator.md over a recorded run.
coppice_library(sim_checks
  SOURCES check_auth.cc check_caches.cc check_connections.cc check_leases.cc check_locks.cc check_ops.cc check_read_leases.cc
          check_registers.cc check_run.cc check_stores.cc check_watches.cc findings.cc prompt.cc show.cc
  DEPS sim_record sim_coverage checkers check_log auth_tokens coppice_proto api mvcc_model base)

coppice_test(sim_checks_test
  SOURCES check_auth_test.cc check_caches_test.cc check_locks_test.cc check_ops_test.cc check_read_leases_test.cc check_watches_test.cc
  DEPS sim_checks
  APART)
