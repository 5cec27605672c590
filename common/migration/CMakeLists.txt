# The library `replica` builds the sources.
coppice_test(migration_test
  SOURCES url_fragments_test.cc
  DEPS replica)
