coppice_library(state
  SOURCES machine.cc offline_machine.cc
  DEPS mvcc read_lease replica base)

coppice_test(state_test
  SOURCES machine_test.cc
  DEPS state raft)
