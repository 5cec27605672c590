coppice_binary(client-shell
  SOURCES shell.cc
  DEPS client)
