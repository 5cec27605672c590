#pragma once

#include <cstdint>
#include <string_view>

// What this release sends only because 0.17 requires it (common/compat/README.md). This release
// accepts each message with or without it. Any library may include this file.
namespace coppice::compat {

// Follows a raft::Health that has an apply time. Without it, 0.17 closes the Raft connection.
constexpr std::string_view kHealthPadding{"\0\0\0\0\0\0\0\0\0", 9};

// A bit of Hello::features. Without it, 0.17 sends no pings, and so would seem dead when idle.
constexpr std::uint32_t kFeaturePings = 1;

// The flag of StatePart::skips. Without it, 0.17 requests one part of a snapshot at a time.
constexpr std::uint64_t kSenderSkips = 2;

// Field 1000 = 1, directly after the header of a LeaseLeasesResponse whose request names a
// namespace. Without it, 0.17 withholds the list from the tenant.
constexpr std::string_view kLeaseScopeAck = "\xc0\x3e\x01";

}  // namespace coppice::compat
