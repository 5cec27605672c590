#pragma once

#include <cstdint>
#include <string_view>

// The file in a store's directory that holds disk space for emergencies (DiskReserve).
namespace coppice::mvcc {

constexpr std::string_view kReserveFile = "RESERVE";
// This much of it is for restarts and deletes. The rest is for ordinary writes.
constexpr std::uint64_t kRecoveryReserveBytes = 17U << 20;
// With less free space, the store releases that rest. After that, a voter is short of disk space.
constexpr std::uint64_t kShortOfDiskBytes = 32U << 20;

}  // namespace coppice::mvcc
