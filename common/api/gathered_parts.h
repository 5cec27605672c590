#pragma once

#include <cstdint>
#include <memory>

#include "common/api/part_source.h"
#include "common/base/budget.h"
#include "common/io/loop.h"

namespace coppice::api {

// Wraps `source` so that it gives its first part only once it has all `total` bytes, and thus
// cannot fail midway. Returns false, and leaves `source` alone, if the budget's pool for whole
// responses has no capacity. Waiting could deadlock, as the source may hold part of that pool.
// Thread: the loop's.
bool GatherParts(io::Loop& loop, Budget* budget, std::uint64_t total,
                 std::unique_ptr<PartSource>& source);

}  // namespace coppice::api
