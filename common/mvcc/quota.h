#pragma once

#include <cstdint>

#include "common/mvcc/store.h"

namespace coppice::mvcc {

// What a version counts besides its encoded KeyValue, and what a lease counts.
constexpr std::uint64_t kQuotaRowBytes = 40;
constexpr std::uint64_t kQuotaLeaseBytes = 64;

// The size that counts towards the quota, and that is reported as etcd's database size. It is the
// size on disk, with two corrections. The current values count in full, however well they compress.
// And it is capped by the uncompressed history, since the engine frees erased rows only later.
// `disk_bytes` is a recent Store::DiskBytes, which takes the engine's lock. Thread: any.
std::uint64_t QuotaUsedBytes(const Store& store, std::uint64_t disk_bytes);

// CommandCost::growth. It is 0 for every command that the NOSPACE alarm lets through.
std::uint64_t GrowthOf(const Command& command);

}  // namespace coppice::mvcc
