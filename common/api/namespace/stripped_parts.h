#pragma once

#include <memory>
#include <string_view>

#include "common/api/namespace/key_layout.h"
#include "common/api/part_source.h"
#include "common/base/shared_bytes.h"

// Sources for responses that leave in parts. Thread: the loop's.
namespace coppice::api {

// Returns the parts of `source` after a StreamStripper, which keeps their total size. Peek shows
// the unchanged start, for its header. `prefix` outlives the result.
std::unique_ptr<PartSource> StripParts(std::string_view prefix, const KeyLayout& layout,
                                       std::unique_ptr<PartSource> source);

// Returns a source of the bytes of `response`.
std::unique_ptr<PartSource> PartsOf(SharedBytes response, const Served& served);

}  // namespace coppice::api
