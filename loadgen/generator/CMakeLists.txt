find_package(Boost 1.74 REQUIRED)

coppice_library(loadgen_keys
  SOURCES key_space.cc
  DEPS base)

coppice_library(loadgen
  SOURCES channel.cc cpu.cc engine.cc histogram.cc kube_run.cc lease_run.cc login.cc options.cc report.cc run.cc watchers.cc wire.cc
          threads.cc workload.cc
  DEPS checkers client_core loadgen_keys coppice_proto rpc tls io base Boost::headers)

coppice_binary(coppice-loadgen
  SOURCES main.cc
  DEPS loadgen check_log process_signals)

coppice_test(loadgen_test
  SOURCES histogram_test.cc login_test.cc report_test.cc threads_test.cc
  DEPS loadgen)

# g++ 12 with sanitizers sees an uninitialized boost::optional in property_tree that is none.
if(COPPICE_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set_source_files_properties(report.cc PROPERTIES COMPILE_OPTIONS -Wno-maybe-uninitialized)
endif()
