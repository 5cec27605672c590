#pragma once

#include <optional>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/load/rate_limits.h"

namespace coppice::process {

// Parses an IP address or a CIDR network.
std::optional<load::Network> ParseNetwork(std::string_view text);

// Parses the text of a limits file (docs/reference/rate-limits.md). InvalidArgument names the line
// and the cause.
StatusOr<std::vector<load::Limit>> ParseLimits(std::string_view text);

}  // namespace coppice::process
