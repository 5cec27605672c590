#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace coppice::io {

// The lowest limits of a process's cgroup and its ancestors, in version 1 or 2.
struct CgroupLimits {
  static constexpr std::uint64_t kNone = UINT64_MAX;
  std::uint64_t cpus = kNone;  // the quota, rounded up
  std::uint64_t memory_bytes = kNone;
};

// `proc` is the directory with the process's files "cgroup" and "mountinfo".
CgroupLimits ReadCgroupLimits(const std::string& proc = "/proc/self");

// CgroupMemory reads the memory limit repeatedly, from the cgroup that the process is in at first.
// A file that cannot be read or parsed keeps its last value, so a failure never lifts a limit.
// Thread: one, which may wait for kernel locks.
class CgroupMemory {
 public:
  explicit CgroupMemory(const std::string& proc = "/proc/self");
  std::uint64_t Read();  // as CgroupLimits::memory_bytes

 private:
  struct Source {
    std::string path;
    std::string label{};  // the word before the limit; empty: the file begins with it
    std::uint64_t bytes = CgroupLimits::kNone;
  };
  std::vector<Source> sources_;
};

// The lowest CPU quota in cores, not rounded; 0: none.
double ReadCpuQuota(const std::string& proc = "/proc/self");

// Bytes of memory that this process may use: the machine's, or less if a cgroup says so.
std::size_t UsableMemory();
std::size_t UsableMemory(CgroupMemory& cgroup);

}  // namespace coppice::io
