#pragma once

#include <string>
#include <vector>

#include "common/process/flags/command_line.h"

namespace coppice::voter {

// Adds the server flags of etcd 3.4 to 3.7 that Coppice does not implement, and the old names of
// those it does, so call it after registering them. An unimplemented flag is accepted silently if
// its value is etcd's default or matches Coppice's behavior. Otherwise it adds to `warnings`, or is
// refused if ignoring it would be unsafe. `warnings` outlives the parsing.
void AddEtcdFlags(process::CommandLine& line, std::vector<std::string>& warnings);

}  // namespace coppice::voter
