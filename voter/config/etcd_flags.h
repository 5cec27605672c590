#pragma once

#include "common/process/flags/command_line.h"

namespace coppice::voter {

// Adds the server flags of etcd 3.4 to 3.7 that Coppice does not implement, and the old names of
// those it does, so call it after registering them. An unimplemented flag is accepted silently if
// its value is etcd's default or matches Coppice's behavior. Otherwise it causes a warning, or is
// refused if ignoring it would be unsafe.
void AddEtcdFlags(process::CommandLine& line);

}  // namespace coppice::voter
