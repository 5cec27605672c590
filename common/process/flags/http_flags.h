#pragma once

#include "common/process/flags/command_line.h"
#include "common/rpc/connection_options.h"
#include "common/rpc/http/access.h"

namespace coppice::process {

// Registers --cors and --host-whitelist. `access` outlives `line`. Thread: main's.
void AddHttpFlags(CommandLine& line, rpc::HttpAccess& access);

// Adds the --grpc-keepalive-* flags and --max-concurrent-streams.
void AddConnectionFlags(CommandLine& line, rpc::ConnectionOptions& options);

}  // namespace coppice::process
