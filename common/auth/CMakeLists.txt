# Users, roles and the checks that follow from them: pure.
coppice_library(auth
  SOURCES access.cc change.cc change_codec.cc range_set.cc rows.cc rules_wire.cc
          sessions.cc sessions_delta.cc
  DEPS mvcc_types base absl::btree absl::inlined_vector absl::strings)

coppice_test(auth_test
  SOURCES access_test.cc change_test.cc rules_delta_test.cc rules_wire_test.cc
          sessions_delta_test.cc sessions_test.cc table_test.cc
  DEPS auth)

include(tokens.cmake)
