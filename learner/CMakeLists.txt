coppice_library(learner
  SOURCES affiliation_file.cc find_cluster.cc flags.cc identity_file.cc learner.cc log_tail.cc replaced_store.cc
  DEPS node disk mvcc_rocksdb replica api io base)

coppice_binary(coppice-learner
  SOURCES main.cc
  DEPS learner allocator)
