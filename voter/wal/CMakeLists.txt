coppice_library(wal
  SOURCES format.cc record_scanner.cc recovery.cc segment.cc sync_mark.cc tail_repair.cc wal.cc
  DEPS disk base)

coppice_test(wal_test
  SOURCES wal_test.cc wal_damage_test.cc wal_drop_test.cc wal_crash_test.cc sync_mark_test.cc
  DEPS wal)
