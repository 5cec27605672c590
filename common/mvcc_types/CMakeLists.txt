# Commands, key ranges and watch sources, for the libraries that must not see the store.
coppice_library(mvcc_types
  SOURCES attach_codec.cc command_codec.cc event_memory.cc key_range.cc ops.cc stamp_entry.cc
          waiting_watchers.cc watch_memory.cc
  DEPS base)

coppice_test(mvcc_types_test
  SOURCES waiting_watchers_test.cc watch_memory_test.cc
  DEPS mvcc_types)
