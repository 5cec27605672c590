#pragma once

#include <cstdint>

#include "common/base/version.h"

// The limit on a write's response that the leader keeps only for 0.17 (common/compat/README.md).
namespace coppice::compat {

constexpr std::uint64_t kWriteResponseBytesMax = 16U << 20;

// Whether a node of this release needs that limit. 0.17 converts a write's response of any size to
// JSON, which can exceed its memory limit many times.
constexpr bool NeedsSmallWriteResponses(MinorVersion version) {
  return version == kPreviousVersion;
}

}  // namespace coppice::compat
