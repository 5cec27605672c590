# Compiler settings and the helpers that every folder's CMakeLists.txt uses.
#
#   coppice_library(NAME SOURCES a.cc b.cc DEPS x y)     a static library
#   coppice_test(NAME SOURCES a_test.cc DEPS x)          a GoogleTest binary, registered in ctest
#                                                        (LABELS threads: TSan runs it too; LONG: its
#                                                        sources work for long: optimized, run first,
#                                                        and in CI without sanitizers)
#   coppice_binary(NAME SOURCES main.cc DEPS x)          a program in build/bin
#   APART in the last two: each source is compiled by itself
#
# The target `programs` is all programs, `tests` all GoogleTest binaries; `all` is both.
# Without COPPICE_BUILD_TESTS, coppice_test declares nothing; without COPPICE_BUILD_PROGRAMS, neither
# does coppice_binary.
#
# COPPICE_SANITIZE (empty, "address,undefined" or "thread") comes from CMakePresets.json.

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")

set(COPPICE_SANITIZE "" CACHE STRING "Sanitizers to build with, as -fsanitize takes them")
set(COPPICE_PROFILE "" CACHE STRING "Stage of deploy/optimized_build.py: generate or use")
option(COPPICE_MUTANTS "Compile the deliberate bugs of common/base/mutant.h" OFF)
# Each unity source instantiates the same standard library templates again.
set(CMAKE_UNITY_BUILD_BATCH_SIZE 20)

# These apply to all targets, including the generated Protobuf code.
if(COPPICE_PROFILE OR CMAKE_INTERPROCEDURAL_OPTIMIZATION OR CMAKE_CXX_FLAGS MATCHES "-flto")
  add_compile_definitions(COPPICE_NO_FLATTEN)
endif()
if(COPPICE_PROFILE STREQUAL "generate")
  add_compile_options(-fprofile-generate)
  add_link_options(-fprofile-generate)
elseif(COPPICE_PROFILE STREQUAL "use")
  # Threads race for the counters, hence the correction.
  add_compile_options(-fprofile-use -fprofile-partial-training -fprofile-correction -Wno-missing-profile)
  set(CMAKE_INTERPROCEDURAL_OPTIMIZATION ON)
endif()

if(PROJECT_IS_TOP_LEVEL)
  set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
  find_program(CCACHE ccache)
  # ccache rewrites paths in only one of the two stages, and the profile then fits no function.
  if(CCACHE AND NOT COPPICE_PROFILE)
    # Checkouts share their objects. Without depend mode, a miss would preprocess the source twice.
    set(CMAKE_CXX_COMPILER_LAUNCHER
      ${CMAKE_COMMAND} -E env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
      CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_PCH_EXTSUM=1 ${CCACHE})
  endif()
  # A unity source takes g++ up to 1.7 GiB, so Ninja must not start more compilers than fit.
  cmake_host_system_information(RESULT memory_mib QUERY TOTAL_PHYSICAL_MEMORY)
  math(EXPR compilers_max "(${memory_mib} + 500) / 1700")
  if(CMAKE_UNITY_BUILD AND compilers_max GREATER 0)
    set_property(GLOBAL APPEND PROPERTY JOB_POOLS compilers=${compilers_max})
    set(CMAKE_JOB_POOL_COMPILE compilers)
  endif()
  add_custom_target(programs)
  add_custom_target(tests)
endif()

find_package(Threads REQUIRED)
if(COPPICE_BUILD_TESTS)
  find_package(GTest REQUIRED)
endif()
find_package(absl REQUIRED)
find_package(fmt REQUIRED)

# From version 22, Protobuf needs Abseil libraries that only its own CMake package lists, and so does
# the gRPC built on it. Debian 12's Protobuf has no such package.
set(COPPICE_GRPC_PACKAGES FALSE)
find_package(Protobuf CONFIG QUIET)
if(Protobuf_FOUND)
  find_package(gRPC CONFIG QUIET)
  if(gRPC_FOUND)
    set(COPPICE_GRPC_PACKAGES TRUE)
  endif()
endif()

add_library(coppice_flags INTERFACE)
target_include_directories(coppice_flags INTERFACE "${PROJECT_SOURCE_DIR}")
target_compile_options(coppice_flags INTERFACE -Wall -Wextra $<$<BOOL:${COPPICE_WERROR}>:-Werror>
                                               -fno-omit-frame-pointer)
# CI does not build with a newer g++, so a warning that only it gives must not stop the quickstart.
# Newer libraries deprecate calls that have no replacement in Debian 12.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 13)
  target_compile_options(coppice_flags INTERFACE -Wno-error -Wno-deprecated-declarations)
endif()
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  target_compile_options(coppice_flags INTERFACE -msse4.2)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_UNITY_BUILD)
  # It takes a source that another one includes for a header, whose unnamed namespace would be a mistake.
  target_compile_options(coppice_flags INTERFACE -Wno-subobject-linkage)
  # Trades memory for compile time: g++ collects no garbage below 512 MiB.
  target_compile_options(coppice_flags INTERFACE --param=ggc-min-heapsize=524288)
endif()
if(COPPICE_MUTANTS)
  target_compile_definitions(coppice_flags INTERFACE COPPICE_MUTANTS)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_compile_options(coppice_flags INTERFACE -Wthread-safety)
  # A third of the time of GNU ld, which matters to some sixty tests with sanitizers.
  find_program(COPPICE_LLD ld.lld-14)
  if(COPPICE_LLD)
    target_link_options(coppice_flags INTERFACE -fuse-ld=lld)
  endif()
endif()
if(COPPICE_SANITIZE)
  target_compile_options(coppice_flags INTERFACE -fsanitize=${COPPICE_SANITIZE})
  target_link_options(coppice_flags INTERFACE -fsanitize=${COPPICE_SANITIZE})
  if(COPPICE_SANITIZE MATCHES "address.*undefined")
    # What these two of UBSan find ends the program under ASan too, and they are a fifth of the build.
    target_compile_options(coppice_flags INTERFACE -fno-sanitize=null,object-size)
  endif()
  if(COPPICE_SANITIZE MATCHES "thread")
    # Asio's fenced block uses atomic_thread_fence, which TSan does not understand.
    target_compile_definitions(coppice_flags INTERFACE BOOST_ASIO_DISABLE_FENCED_BLOCK)
  endif()
endif()

# A test's own sources, but for LONG ones: GoogleTest's macros take twice as long to optimize, and what
# is tested is in libraries, which have the preset's flags.
set(COPPICE_TEST_FLAGS "-O0")
# coppicectl and the grpc++ stubs mostly wait for servers, so optimizing them only lengthens the build.
set(COPPICE_TOOL_FLAGS "$<IF:$<BOOL:${COPPICE_BUILD_TESTS}>,-Og,-O1>")

# The headers that cost the most, compiled once for code and once for tests.
# Sources include what they use all the same: clang-tidy and the preset `debug` compile them without.
option(COPPICE_PCH "Precompile the headers that most sources include" OFF)
if(COPPICE_PCH)
  # A precompiled header is valid only under the definitions that it was made with.
  target_compile_definitions(coppice_flags INTERFACE BOOST_ALL_NO_LIB FMT_SHARED NOMINMAX)
  set(pch_headers <utility> <algorithm> <array> <atomic> <deque> <functional> <map> <memory>
      <mutex> <optional> <set> <span> <string> <string_view> <unordered_map> <variant> <vector>
      <condition_variable> <list> <thread> <unordered_set> <absl/container/flat_hash_map.h>
      <absl/status/statusor.h> <absl/functional/any_invocable.h> <fmt/format.h>)
  file(CONFIGURE OUTPUT "${CMAKE_BINARY_DIR}/pch.cc" CONTENT "")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    # CMake would also pass the header's source, by an absolute path that ccache 4.7 does not rewrite.
    set(CMAKE_CXX_COMPILE_OPTIONS_USE_PCH -Xclang -include-pch -Xclang <PCH_FILE>)
  endif()
  set(pch_targets coppice_pch)
  if(COPPICE_BUILD_TESTS)
    list(APPEND pch_targets coppice_pch_test)
  endif()
  foreach(pch IN LISTS pch_targets)
    add_library(${pch} STATIC "${CMAKE_BINARY_DIR}/pch.cc")
    target_link_libraries(${pch} PRIVATE coppice_flags absl::statusor absl::any_invocable fmt::fmt)
    # clang++ writes the checkout's path into a precompiled header, so ccache hashes this file in its place.
    # It still hashes the headers themselves, which clang++ lists among each source's dependencies.
    if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
      file(CONFIGURE OUTPUT "${CMAKE_BINARY_DIR}/CMakeFiles/${pch}.dir/cmake_pch.hxx.pch.sum" CONTENT "${pch}\n")
    endif()
  endforeach()
  target_precompile_headers(coppice_pch PRIVATE ${pch_headers})
  if(COPPICE_BUILD_TESTS)
    target_link_libraries(coppice_pch_test PRIVATE GTest::gtest GTest::gmock)
    target_compile_options(coppice_pch_test PRIVATE ${COPPICE_TEST_FLAGS})
    target_precompile_headers(coppice_pch_test PRIVATE ${pch_headers} <gmock/gmock.h>
                                                       <gtest/gtest.h>)
  endif()
endif()

function(coppice_precompiled name pch)
  if(COPPICE_PCH)
    target_precompile_headers(${name} REUSE_FROM ${pch})
  endif()
endfunction()

# Sets `out` to the library and all libraries of this project that it links.
function(coppice_linked_libraries out library)
  set(found "")
  set(queue ${library})
  while(queue)
    list(POP_FRONT queue name)
    if(TARGET ${name} AND NOT name IN_LIST found)
      get_target_property(imported ${name} IMPORTED)
      if(NOT imported)
        list(APPEND found ${name})
        get_target_property(linked ${name} INTERFACE_LINK_LIBRARIES)
        list(TRANSFORM linked REPLACE "^\\$<LINK_ONLY:([a-z_]+)>$" "\\1")  # a private dependency
        list(APPEND queue ${linked})
      endif()
    endif()
  endwhile()
  set(${out} ${found} PARENT_SCOPE)
endfunction()

function(coppice_library name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPS" ${ARGN})
  set(name ${COPPICE_TARGET_PREFIX}${name})
  add_library(${name} STATIC ${ARG_SOURCES})
  set_target_properties(${name} PROPERTIES UNITY_BUILD_BATCH_SIZE 36)
  # Our warnings and other compiler options do not pass to another project's code.
  if(PROJECT_IS_TOP_LEVEL)
    target_link_libraries(${name} PUBLIC $<BUILD_INTERFACE:coppice_flags>)
  else()
    target_link_libraries(${name} PRIVATE coppice_flags)
    target_include_directories(${name} INTERFACE "${PROJECT_SOURCE_DIR}")
  endif()
  foreach(dep IN LISTS ARG_DEPS)
    if(TARGET ${COPPICE_TARGET_PREFIX}${dep})
      set(dep ${COPPICE_TARGET_PREFIX}${dep})
    endif()
    target_link_libraries(${name} PUBLIC ${dep})
  endforeach()
  coppice_precompiled(${name} coppice_pch)
endfunction()

# All presets but `debug` compile a target's sources several at a time (CMAKE_UNITY_BUILD), which takes
# g++ almost half less and clang++ up to a quarter. APART is for targets whose files use the same names in their unnamed
# namespaces.
function(coppice_apart name apart)
  if(apart)
    set_target_properties(${name} PROPERTIES UNITY_BUILD OFF)
  endif()
endfunction()

function(coppice_test name)
  if(NOT COPPICE_BUILD_TESTS)
    return()
  endif()
  cmake_parse_arguments(ARG "APART;LONG" "TIMEOUT" "SOURCES;DEPS;LABELS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE coppice_flags ${ARG_DEPS} GTest::gtest GTest::gmock
                                        GTest::gtest_main Threads::Threads)
  if(ARG_LONG)
    coppice_precompiled(${name} coppice_pch)
  else()
    target_compile_options(${name} PRIVATE ${COPPICE_TEST_FLAGS})
    coppice_precompiled(${name} coppice_pch_test)
  endif()
  coppice_apart(${name} ${ARG_APART})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests")
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 600)
  endif()
  add_dependencies(tests ${name})
  add_test(NAME ${name} COMMAND ${name} WORKING_DIRECTORY "${CMAKE_SOURCE_DIR}")
  set_tests_properties(${name} PROPERTIES TIMEOUT ${ARG_TIMEOUT} LABELS "unit;${ARG_LABELS}")
  if(ARG_LONG)
    set_tests_properties(${name} PROPERTIES COST 100)
    set_property(TEST ${name} APPEND PROPERTY LABELS long)
  endif()
endfunction()

function(coppice_binary name)
  if(NOT COPPICE_BUILD_PROGRAMS)
    return()
  endif()
  cmake_parse_arguments(ARG "APART" "" "SOURCES;DEPS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE coppice_flags ${ARG_DEPS} Threads::Threads)
  coppice_precompiled(${name} coppice_pch)
  coppice_apart(${name} ${ARG_APART})
  add_dependencies(programs ${name})
endfunction()
