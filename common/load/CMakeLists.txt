# Who causes the load: accounting, the slow-request log and rate limits.
coppice_library(load
  SOURCES
    limiter.cc
    rate_limits.cc
    usage.cc
  DEPS base absl::flat_hash_map)

coppice_test(limiter_test SOURCES limiter_test.cc DEPS load)
