# The rules of `cmake --install`, and the target `product`, which builds what they install.
#
#   component runtime       the programs, and the files of InstallSupport.cmake
#   component development   the client library, its headers and the CMake package
#
# bin/, lib/coppice-loadgen/libdilation.so and share/ have fixed names, because programs and scripts find
# each other by relative paths.

include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

# Sets `out` to the given headers and all headers of this project that they include.
function(coppice_included_headers out)
  set(found "")
  set(queue ${ARGN})
  while(queue)
    list(POP_FRONT queue header)
    if(EXISTS "${PROJECT_SOURCE_DIR}/${header}" AND NOT header IN_LIST found)
      list(APPEND found ${header})
      set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${header})
      file(STRINGS "${PROJECT_SOURCE_DIR}/${header}" includes REGEX "^#include \"")
      list(TRANSFORM includes REPLACE "^#include \"([^\"]+)\".*" "\\1")
      list(APPEND queue ${includes})
    endif()
  endwhile()
  set(${out} ${found} PARENT_SCOPE)
endfunction()

add_custom_target(product ALL)
add_dependencies(product client)

if(COPPICE_BUILD_PROGRAMS)
  set(programs coppice-voter coppice-learner coppice-proxy coppicectl)
  add_dependencies(product ${programs} coppice-loadgen)
  install(TARGETS ${programs} DESTINATION bin COMPONENT runtime)
  # A partial build may lack these: deploy/quickstart.sh does not build the dilation library.
  install(TARGETS coppice-loadgen DESTINATION bin COMPONENT runtime OPTIONAL)
  install(TARGETS dilation DESTINATION lib/coppice-loadgen COMPONENT runtime OPTIONAL)
  if(NOT CMAKE_CROSSCOMPILING)
    install(CODE "set(COPPICE_CTL [[$<TARGET_FILE:coppicectl>]])" COMPONENT runtime)
  endif()
  install(SCRIPT cmake/InstallSupport.cmake COMPONENT runtime)
endif()

# Archives and headers have common names, such as libbase.a, so they go into folders of their own.
set(header_folder "${CMAKE_INSTALL_INCLUDEDIR}/coppice")
set(package_folder "${CMAKE_INSTALL_LIBDIR}/cmake/Coppice")

coppice_linked_libraries(libraries client)
install(TARGETS ${libraries} EXPORT CoppiceClient
        ARCHIVE DESTINATION "${CMAKE_INSTALL_LIBDIR}/coppice" COMPONENT development
        INCLUDES DESTINATION "${header_folder}")

file(GLOB headers RELATIVE "${PROJECT_SOURCE_DIR}" client/*.h)
list(FILTER headers EXCLUDE REGEX "[/_](test|harness|fake|fixture)[._]")
coppice_included_headers(headers ${headers})
foreach(header IN LISTS headers)
  get_filename_component(folder ${header} DIRECTORY)
  install(FILES ${header} DESTINATION "${header_folder}/${folder}" COMPONENT development)
endforeach()
install(DIRECTORY "${PROJECT_BINARY_DIR}/proto/generated/"
        DESTINATION "${header_folder}" COMPONENT development FILES_MATCHING PATTERN "*.h")

configure_file(cmake/CoppiceConfig.cmake.in package/CoppiceConfig.cmake @ONLY)
# A release keeps the C++ API of earlier ones.
write_basic_package_version_file(package/CoppiceConfigVersion.cmake COMPATIBILITY SameMajorVersion)
install(EXPORT CoppiceClient NAMESPACE Coppice:: DESTINATION "${package_folder}" COMPONENT development)
install(FILES "${PROJECT_BINARY_DIR}/package/CoppiceConfig.cmake"
              "${PROJECT_BINARY_DIR}/package/CoppiceConfigVersion.cmake"
        DESTINATION "${package_folder}" COMPONENT development)
