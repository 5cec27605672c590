# Only the benchmarks run it, so it is not installed.
coppice_binary(coppice-floor SOURCES floor.cc)
