#pragma once

#include <cstdint>
#include <string>

// statvfs(3) does not show user and group quotas, or btrfs's qgroups. So once a file system has
// returned EDQUOT, this process measures its quota by allocating a temporary file, until there is
// ample space again. Thread: any.
namespace coppice {

// Records that creating or writing `file` has failed with EDQUOT.
void NoteQuotaExceeded(const std::string& file);

// Finds out whether the quota of `directory` is used up, and measures it if so. Blocks.
void CheckQuota(const std::string& directory);

// Measures each quota that was exceeded. Blocks.
void MeasureQuotas();

// The bytes that the quota of `directory` had left when it was last measured, or UINT64_MAX.
std::uint64_t QuotaLeft(const std::string& directory);

}  // namespace coppice
