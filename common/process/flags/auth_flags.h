#pragma once

#include "common/auth/settings.h"
#include "common/process/flags/command_line.h"

namespace coppice::process {

// Registers --auth-token, --auth-token-accept, --auth-token-ttl, --bcrypt-cost and
// --auth-max-staleness. Parsing reads the key files. `settings` outlives `line`. Thread: main's.
void AddAuthFlags(CommandLine& line, auth::Settings& settings);

}  // namespace coppice::process
