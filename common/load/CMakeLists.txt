# Who causes the load: accounting, the slow-request log and rate limits.
coppice_library(load
  SOURCES accounting.cc delete_log.cc limiter.cc rate_limits.cc sketch.cc slow_log.cc usage.cc wait_history.cc
  DEPS auth io base absl::flat_hash_map)

coppice_test(load_test
  SOURCES accounting_test.cc delete_log_test.cc limiter_test.cc slow_log_test.cc usage_test.cc
  DEPS load)
