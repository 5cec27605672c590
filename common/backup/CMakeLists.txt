find_package(OpenSSL REQUIRED)

# Backups in etcd's format: made of a store, and read again.
coppice_library(backup
  SOURCES bolt_reader.cc bolt_writer.cc etcd_auth.cc etcd_file.cc etcd_reader.cc etcd_rows.cc
    sha256.cc succession.cc
  DEPS auth mvcc read_lease_wire replica base OpenSSL::Crypto)

coppice_test(backup_test
  SOURCES bolt_test.cc etcd_test.cc succession_test.cc
  DEPS backup)
