#pragma once

#include <cstdint>

#include "common/base/node_role.h"
#include "common/base/status.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// Sets `flags.memory` after parsing, and adds a warning for each flag that does not fit.
// `usable_bytes` is io::UsableMemory(). Fails only if --memory-limit is given and too small.
Status ResolveMemory(CommonFlags& flags, NodeRole role, std::uint64_t usable_bytes);

}  // namespace coppice::process
