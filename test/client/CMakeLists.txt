coppice_binary(client-shell
  SOURCES shell.cc
  DEPS client)

find_package(nlohmann_json 3.11 REQUIRED)

coppice_binary(cache-shell
  SOURCES cache_shell.cc
  DEPS client nlohmann_json::nlohmann_json)
