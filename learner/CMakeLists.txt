coppice_library(learner
  SOURCES affiliation_file.cc find_cluster.cc flags.cc heartbeat_link.cc identity_file.cc
          learner.cc log_tail.cc kept_store_monitor.cc kept_stores.cc
          archive/archiver.cc archive/audit.cc archive/auditor.cc
          archive/base_writer.cc archive/log_fetcher.cc archive/recorder.cc
          archive/segment_spool.cc archive/shipper.cc archive/time_confirmer.cc archive/uploader.cc
  DEPS archive node disk mvcc_rocksdb replica api io base)

coppice_binary(coppice-learner
  SOURCES main.cc
  DEPS learner archive_s3 allocator)

coppice_test(learner_test
  SOURCES affiliation_file_test.cc kept_stores_test.cc upstream_contact_test.cc
          archive/audit_test.cc archive/confirm_schedule_test.cc
          archive/base_schedule_test.cc archive/recorder_test.cc archive/segment_spool_test.cc
  DEPS learner)
