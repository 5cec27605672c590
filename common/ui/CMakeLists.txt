find_package(nlohmann_json 3.11 REQUIRED)

# The page is a library of one generated source, so that editing it compiles nothing else.
set(page_files index.html redirect.html style.css icon.svg app.js charts.js dom.js format.js model.js
               activity.js health.js summary.js table.js topology.js)
list(JOIN page_files "," page_names)
list(TRANSFORM page_files PREPEND "${CMAKE_CURRENT_SOURCE_DIR}/page/")
add_custom_command(
  OUTPUT "${CMAKE_CURRENT_BINARY_DIR}/files.cc"
  COMMAND "${CMAKE_COMMAND}" "-DFOLDER=${CMAKE_CURRENT_SOURCE_DIR}/page" "-DNAMES=${page_names}"
          "-DOUT=${CMAKE_CURRENT_BINARY_DIR}/files.cc" -P "${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake"
  DEPENDS ${page_files} "${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake"
  VERBATIM)
add_library(ui_files STATIC "${CMAKE_CURRENT_BINARY_DIR}/files.cc")
target_link_libraries(ui_files PRIVATE coppice_flags)

# coppicectl links only this part.
coppice_library(ui_json
  SOURCES report_json.cc
  DEPS coppice_report base absl::strings nlohmann_json::nlohmann_json)

coppice_library(ui
  SOURCES event_log.cc figures.cc gatherer.cc login.cc page_server.cc report.cc responder.cc sampler.cc top.cc
          stop_notice.cc capacity.cc capacity_metrics.cc load_window.cc node_use.cc page_sessions.cc problems.cc
          namespace_lists.cc
  DEPS ui_files ui_json links api_gateway api load rpc replica tls io base nlohmann_json::nlohmann_json)

coppice_test(ui_test
  SOURCES event_log_test.cc figures_test.cc gatherer_test.cc report_json_test.cc report_test.cc
          capacity_test.cc load_window_test.cc namespace_lists_test.cc page_sessions_test.cc problems_test.cc
  DEPS ui)
