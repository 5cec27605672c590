#include "common/io/cgroup.h"

#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <fstream>
#include <iterator>
#include <sstream>
#include <vector>

namespace coppice::io {
namespace {

bool ListsController(const std::string& list, const std::string& controller) {
  return ("," + list + ",").find("," + controller + ",") != std::string::npos;
}

// The process's path in the hierarchy that has `controller`, which is empty for version 2.
std::string CgroupPath(const std::string& proc, const std::string& controller) {
  std::ifstream file(proc + "/cgroup");
  for (std::string id, controllers, path; std::getline(file, id, ':') &&
                                          std::getline(file, controllers, ':') &&
                                          std::getline(file, path);) {
    if (ListsController(controllers, controller)) return path;
  }
  return {};
}

// The directories of the process's cgroup and of its visible ancestors. In a container, the root
// of the mount may be a cgroup other than the top one.
std::vector<std::string> CgroupDirectories(const std::string& proc, const std::string& controller) {
  const std::string path = CgroupPath(proc, controller) + "/";
  std::vector<std::string> directories;
  std::ifstream file(proc + "/mountinfo");
  for (std::string line; std::getline(file, line);) {
    // proc(5): ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS [TAG...] - TYPE SOURCE SUPER-OPTIONS
    std::istringstream words(line);
    const std::vector<std::string> fields{std::istream_iterator<std::string>(words),
                                          std::istream_iterator<std::string>()};
    if (fields.size() < 10) continue;
    const std::string& type = fields[fields.size() - 3];
    const bool matches = controller.empty()
                             ? type == "cgroup2"
                             : type == "cgroup" && ListsController(fields.back(), controller);
    if (!matches) continue;
    const std::string root = fields[3] == "/" ? "" : fields[3];
    std::string below = path.starts_with(root + "/") ? path.substr(root.size()) : "/";
    while (!below.empty()) {
      below.erase(below.rfind('/'));
      directories.push_back(fields[4] + below);
    }
  }
  return directories;
}

// A missing file, "max" and -1 all mean that there is no limit.
std::uint64_t ReadLimit(std::istream& in) {
  std::int64_t value = 0;
  return in >> value && value > 0 ? static_cast<std::uint64_t>(value) : CgroupLimits::kNone;
}

double ReadCores(std::istream& quota_in, std::istream& period_in) {
  const std::uint64_t quota = ReadLimit(quota_in);
  const std::uint64_t period = ReadLimit(period_in);
  if (quota == CgroupLimits::kNone || period == CgroupLimits::kNone) return HUGE_VAL;
  return static_cast<double>(quota) / static_cast<double>(period);
}

// Version 1 also reports the limit of ancestors that a container cannot see.
std::uint64_t ReadInheritedMemory(const std::string& directory) {
  std::ifstream file(directory + "/memory.stat");
  for (std::string word; file >> word;) {
    if (word == "hierarchical_memory_limit") return ReadLimit(file);
  }
  return CgroupLimits::kNone;
}

}  // namespace

double ReadCpuQuota(const std::string& proc) {
  double cores = HUGE_VAL;
  for (const std::string& directory : CgroupDirectories(proc, "")) {
    std::ifstream cpu(directory + "/cpu.max");
    cores = std::min(cores, ReadCores(cpu, cpu));
  }
  for (const std::string& directory : CgroupDirectories(proc, "cpu")) {
    std::ifstream quota(directory + "/cpu.cfs_quota_us");
    std::ifstream period(directory + "/cpu.cfs_period_us");
    cores = std::min(cores, ReadCores(quota, period));
  }
  return std::isinf(cores) ? 0 : cores;
}

CgroupLimits ReadCgroupLimits(const std::string& proc) {
  CgroupLimits limits;
  for (const std::string& directory : CgroupDirectories(proc, "")) {
    std::ifstream memory(directory + "/memory.max");
    // Above memory.high the kernel throttles the process, which stalls it if there is no swap.
    std::ifstream high(directory + "/memory.high");
    limits.memory_bytes = std::min({limits.memory_bytes, ReadLimit(memory), ReadLimit(high)});
  }
  if (const double cores = ReadCpuQuota(proc); cores > 0) {
    limits.cpus = static_cast<std::uint64_t>(std::ceil(cores));
  }
  for (const std::string& directory : CgroupDirectories(proc, "memory")) {
    std::ifstream memory(directory + "/memory.limit_in_bytes");
    limits.memory_bytes =
        std::min({limits.memory_bytes, ReadLimit(memory), ReadInheritedMemory(directory)});
  }
  return limits;
}

std::size_t UsableMemory() {
  const auto machine = static_cast<std::size_t>(::sysconf(_SC_PHYS_PAGES)) *
                       static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  return std::min<std::uint64_t>(machine, ReadCgroupLimits().memory_bytes);
}

}  // namespace coppice::io
