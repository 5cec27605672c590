#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

namespace coppice::io {

// The lowest limits of a process's cgroup and its ancestors, in version 1 or 2.
struct CgroupLimits {
  static constexpr std::uint64_t kNone = UINT64_MAX;
  std::uint64_t cpus = kNone;  // the quota, rounded up
  std::uint64_t memory_bytes = kNone;
};

// `proc` is the directory with the process's files "cgroup" and "mountinfo".
CgroupLimits ReadCgroupLimits(const std::string& proc = "/proc/self");

// The lowest CPU quota in cores, not rounded; 0: none.
double ReadCpuQuota(const std::string& proc = "/proc/self");

// Bytes of memory that this process may use: the machine's, or less if a cgroup says so.
std::size_t UsableMemory();

}  // namespace coppice::io
