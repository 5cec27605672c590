#pragma once

#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/load/rate_limits.h"

namespace coppice::process {

// Parses the text of a limits file (docs/operating/rate-limits.md). InvalidArgument names the line
// and the cause.
StatusOr<std::vector<load::Limit>> ParseLimits(std::string_view text);

}  // namespace coppice::process
