# Who causes the load: accounting, the slow-request log and rate limits.
coppice_library(load
  SOURCES
    usage.cc
  DEPS base absl::flat_hash_map)
