find_package(CURL 7.88 REQUIRED)

coppice_library(archive
  SOURCES catalog.cc object.cc replay.cc restore.cc retention.cc target.cc targets/directory.cc
          targets/location.cc targets/s3_text.cc
  DEPS state mvcc replica io base absl::strings)

# Apart, so that only the learner's program and coppicectl link libcurl.
coppice_library(archive_s3
  SOURCES targets/open.cc targets/s3.cc
  DEPS archive backup CURL::libcurl)

coppice_test(archive_test
  SOURCES object_test.cc restore_test.cc retention_test.cc targets/targets_test.cc
  DEPS archive disk)
