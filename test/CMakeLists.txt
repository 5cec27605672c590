add_subdirectory(check)  # the load generator links these checkers
if(COPPICE_BUILD_TESTS)
  add_subdirectory(client)
  add_subdirectory(robustness)
  add_subdirectory(sim)
endif()
