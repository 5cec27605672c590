cmake_minimum_required(VERSION 3.25)
project(coppice VERSION 0.18.0 LANGUAGES CXX)

if(POLICY CMP0167)
  cmake_policy(SET CMP0167 NEW)  # use the CMake package that Boost installs
endif()

list(APPEND CMAKE_MODULE_PATH "${PROJECT_SOURCE_DIR}/cmake")
include(CoppiceOptions)
include(CoppiceTargets)

if(COPPICE_BUILD_PROGRAMS)
  set(parts
    common/base common/io common/tls common/mvcc_types common/auth common/mvcc
    common/backup common/replica common/state
    common/rpc common/trace common/load proto common/api common/process common/links common/ui common/node common/archive
    common/migration client voter/raft voter/wal voter learner proxy test loadgen/generator loadgen/dilation loadgen/floor fuzz bench)
else()
  set(parts common/base proto client)
endif()

if(COPPICE_BUILD_TESTS)
  enable_testing()
  set(only_if_needed "")
else()
  list(REMOVE_ITEM parts fuzz bench)
  set(only_if_needed EXCLUDE_FROM_ALL)
endif()

foreach(part IN LISTS parts)
  add_subdirectory(${part} ${only_if_needed})
endforeach()

add_library(Coppice::client ALIAS ${COPPICE_TARGET_PREFIX}client)
target_compile_features(${COPPICE_TARGET_PREFIX}client INTERFACE cxx_std_20)

if(COPPICE_BUILD_PROGRAMS)
  include(BuildCommit)
endif()
if(PROJECT_IS_TOP_LEVEL)
  include(CoppiceInstall)
  include(UnitySources)
  coppice_unite("${PROJECT_SOURCE_DIR}")
endif()
