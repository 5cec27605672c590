#pragma once

#include <algorithm>
#include <cstdint>

#include "common/mvcc/store.h"

namespace coppice::mvcc {

// The size that counts towards the quota, and that is reported as etcd's database size. Values that
// compress well are small on disk, so their uncompressed size counts if it is larger.
// `disk_bytes` is a recent Store::DiskBytes, which is slow. Thread: any.
inline std::uint64_t QuotaUsedBytes(const Store& store, std::uint64_t disk_bytes) {
  return std::max(disk_bytes, store.ValueBytes());
}

}  // namespace coppice::mvcc
