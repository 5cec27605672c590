# What clients do in the simulated world (MakeWorkload of test/sim/ports.h), and its record.
coppice_library(sim_record
  SOURCES record.cc
  DEPS api mvcc_model mvcc_types base)

coppice_library(sim_clients
  SOURCES account.cc administrator.cc caching.cc leasing.cc locking.cc patient.cc patient_calls.cc
          prefix_administrator.cc prefix_clients.cc
          prefix_requests.cc requests.cc unary.cc users.cc watching.cc workload.cc
  DEPS sim_checks sim_record sim_coverage check_log client_cache coppice_proto api base)
