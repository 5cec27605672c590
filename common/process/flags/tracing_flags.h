#pragma once

#include <cstdint>
#include <string>

#include "common/base/status.h"
#include "common/io/net/address.h"
#include "common/process/flags/command_line.h"

namespace coppice::process {

// TracingFlags holds etcd's distributed tracing flags (docs/reference/tracing.md). Thread: main's.
struct TracingFlags {
  void Add(CommandLine& line);
  // After parsing: sets `collector`. As in etcd, the values are checked only if tracing is enabled.
  Status Check();

  bool enabled = false;
  std::string address = "localhost:4317";
  std::string service_name = "etcd";
  std::string instance_id;
  std::int64_t sampling_rate = 0;  // per million
  io::HostPort collector;
};

}  // namespace coppice::process
