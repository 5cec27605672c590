#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/version.h"

// What this release does only to run beside 0.16 (common/compat/README.md). Any library may include
// this file.
namespace coppice::compat {

// `version` is that of a peer's Hello, or the cluster version. Other folders do not call this:
// give each difference a predicate of its own here, so that deleting it finds its users.
constexpr bool IsPreviousRelease(MinorVersion version) {
  return version <= kPreviousVersion;
}

// Whether registrations need Registration::url_fragments.
constexpr bool NeedsUrlFragments(MinorVersion version) {
  return IsPreviousRelease(version);
}

// 0.16 asks for the status page's figures only if a peer has this bit in Hello::features.
constexpr std::uint32_t kFeatureFigures = 2;

// 0.16 requires two unused fields after a raft::Health that has an apply time.
constexpr std::string_view kHealthPadding{"\0\0\0\0\0\0\0\0\0", 9};

}  // namespace coppice::compat
