#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "common/base/ids.h"

namespace coppice::proxy {

// The host and port of a peer URL.
using Address = std::pair<std::string, std::uint16_t>;
// Addresses with the node that is expected at each; 0 if that is unknown.
using Addresses = std::map<Address, NodeId>;

}  // namespace coppice::proxy
