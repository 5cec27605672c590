find_package(CURL 7.88 REQUIRED)
find_package(OpenSSL REQUIRED)

coppice_library(archive
  SOURCES catalog.cc object.cc replay.cc restore.cc retention.cc target.cc targets/directory.cc
          targets/location.cc targets/s3_reply.cc targets/s3_text.cc targets/session_cache.cc
  DEPS state mvcc replica io base absl::strings absl::time)

# g++ 12 with sanitizers sees an uninitialized boost::optional in property_tree that is none.
if(COPPICE_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set_source_files_properties(targets/s3_text.cc PROPERTIES COMPILE_OPTIONS -Wno-maybe-uninitialized)
endif()

# Only the learner's program and coppicectl link this. It loads libcurl when an archive is in S3.
coppice_library(archive_s3
  SOURCES targets/http.cc targets/open.cc targets/s3.cc targets/signature.cc targets/web_identity.cc
  DEPS archive OpenSSL::Crypto ${CMAKE_DL_LIBS})
target_include_directories(archive_s3 SYSTEM PRIVATE ${CURL_INCLUDE_DIRS})

coppice_test(archive_test
  SOURCES object_test.cc restore_test.cc retention_test.cc targets/signature_test.cc
          targets/targets_test.cc
  DEPS archive archive_s3 disk)
