find_package(nlohmann_json 3.11 REQUIRED)

coppice_library(loadgen_keys
  SOURCES key_space.cc
  DEPS base)

coppice_library(loadgen
  SOURCES channel.cc control.cc cpu.cc effects.cc engine.cc existing_keys.cc histogram.cc kube_run.cc kube_survey.cc
          lease_run.cc login.cc options.cc outputs.cc probe.cc read_modes.cc report.cc run.cc threads.cc watchers.cc wire.cc
          workload.cc fleet/agent.cc fleet/fleet.cc fleet/fleet_run.cc fleet/publisher.cc fleet/setup.cc
  DEPS checkers client_core loadgen_keys process_signals process_values coppice_proto rpc tls io base
       nlohmann_json::nlohmann_json)

coppice_binary(coppice-loadgen
  SOURCES main.cc
  DEPS loadgen check_log process_signals)

coppice_test(loadgen_test
  SOURCES effects_test.cc histogram_test.cc login_test.cc options_test.cc read_modes_test.cc report_test.cc
          threads_test.cc fleet/outages_test.cc fleet/prefix_view_test.cc fleet/redial_test.cc
  DEPS loadgen)
