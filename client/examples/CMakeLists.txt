# Coppice's own build includes this folder. It is also a project of its own, which uses an installed
# Coppice:  cmake -S client/examples -B build-examples -DCMAKE_PREFIX_PATH=PREFIX
if(CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
  cmake_minimum_required(VERSION 3.25)
  project(coppice_examples LANGUAGES CXX)
  find_package(Coppice REQUIRED)
endif()

foreach(name cache lease lock election)
  if(COPPICE_BUILD_TESTS)
    coppice_binary(example-${name} SOURCES ${name}.cc DEPS Coppice::client)
  else()
    add_executable(example-${name} ${name}.cc)
    target_link_libraries(example-${name} PRIVATE Coppice::client)
  endif()
endforeach()
