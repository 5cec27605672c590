# Whether a recorded history is one that the promises allow: of real processes and of simulated ones.
coppice_library(checkers
  SOURCES check.cc check_connections.cc check_keys.cc check_revisions.cc check_sessions.cc check_watches.cc
          history.cc
  DEPS base)

coppice_library(check_log
  SOURCES check_log.cc log_model.cc oracle.cc rights.cc surviving_log.cc
  DEPS checkers loadgen_keys auth mvcc_model wal disk base)

coppice_test(check_test
  SOURCES check_connections_test.cc check_log_test.cc check_sessions_test.cc check_test.cc history_test.cc
          surviving_log_test.cc
  DEPS check_log
  APART)
