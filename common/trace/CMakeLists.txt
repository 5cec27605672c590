# OpenTelemetry traces: contexts, sampling, spans and their export over OTLP/gRPC.
coppice_library(trace
  SOURCES active_span.cc context.cc exporter.cc otlp.cc tracer.cc
  DEPS rpc io base absl::strings)

coppice_test(trace_test
  SOURCES context_test.cc otlp_test.cc tracer_test.cc
  DEPS trace)
