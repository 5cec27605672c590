# The compiler and libraries that deploy/setup.sh takes from conda-forge. deploy/toolchain.sh selects this file.
get_filename_component(coppice_toolchain "${CMAKE_CURRENT_LIST_DIR}/../build/toolchain" ABSOLUTE)
set(CMAKE_CXX_COMPILER "${coppice_toolchain}/bin/g++")

# The system's libraries were built for another glibc, so they must not be found.
set(CMAKE_FIND_ROOT_PATH "${coppice_toolchain}")
list(APPEND CMAKE_PREFIX_PATH "${coppice_toolchain}")
foreach(kind INCLUDE LIBRARY PACKAGE)
  set(CMAKE_FIND_ROOT_PATH_MODE_${kind} ONLY)
endforeach()

# A dependency sets this later. The second configuration would then add -pthread, and rebuild everything.
set(THREADS_PREFER_PTHREAD_FLAG ON)
