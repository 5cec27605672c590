# It is preloaded into HAProxy and other releases too, so it has no sanitizer and needs only libc.
add_library(dilation MODULE dilation.cc)
target_compile_features(dilation PRIVATE cxx_std_20)
target_compile_options(dilation PRIVATE -O2 -Wall -Wextra -fno-exceptions -ftls-model=initial-exec -U_FORTIFY_SOURCE)
target_link_options(dilation PRIVATE -Wl,--as-needed)
target_link_libraries(dilation PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(dilation PROPERTIES LIBRARY_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/lib/coppice-loadgen")
add_dependencies(coppice-loadgen dilation)
