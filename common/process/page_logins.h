#pragma once

#include <vector>

#include "common/base/status.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// Returns, for each of MetricsBindings(flags), why the status page takes no passwords or tokens
// there, or OK. It takes none where they would be easier to try or to overhear than at a client
// port. Thread: any.
std::vector<Status> CheckPageLogins(const CommonFlags& flags);

}  // namespace coppice::process
