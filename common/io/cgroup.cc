#include "common/io/cgroup.h"

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <fstream>
#include <iterator>
#include <optional>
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

std::optional<std::uint64_t> ReadMemoryLimit(const std::string& path, const std::string& label) {
  std::ifstream file(path);
  std::string word;
  while (word != label && file >> word) {
  }
  if (!(file >> word)) return std::nullopt;
  if (word == "max") return CgroupLimits::kNone;
  std::uint64_t bytes = 0;
  const char* const end = word.data() + word.size();
  if (std::from_chars(word.data(), end, bytes).ptr != end || bytes == 0) return std::nullopt;
  return bytes;
}

}  // namespace

CgroupMemory::CgroupMemory(const std::string& proc) {
  for (const std::string& directory : CgroupDirectories(proc, "")) {
    sources_.push_back({directory + "/memory.max"});
    // Above memory.high the kernel throttles the process, which stalls it if there is no swap.
    sources_.push_back({directory + "/memory.high"});
  }
  bool has_inherited = false;
  for (const std::string& directory : CgroupDirectories(proc, "memory")) {
    sources_.push_back({directory + "/memory.limit_in_bytes"});
    // Version 1 also reports the limit of ancestors that a container cannot see. The innermost
    // group's report covers them all, and is the cheapest to read.
    const std::string stat = directory + "/memory.stat";
    if (has_inherited || ::access(stat.c_str(), R_OK) != 0) continue;
    sources_.push_back({stat, "hierarchical_memory_limit"});
    has_inherited = true;
  }
}

std::uint64_t CgroupMemory::Read() {
  std::uint64_t lowest = CgroupLimits::kNone;
  for (Source& source : sources_) {
    source.bytes = ReadMemoryLimit(source.path, source.label).value_or(source.bytes);
    lowest = std::min(lowest, source.bytes);
  }
  return lowest;
}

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
  CgroupLimits limits{.memory_bytes = CgroupMemory(proc).Read()};
  if (const double cores = ReadCpuQuota(proc); cores > 0) {
    limits.cpus = static_cast<std::uint64_t>(std::ceil(cores));
  }
  return limits;
}

std::size_t UsableMemory() {
  CgroupMemory cgroup;
  return UsableMemory(cgroup);
}

std::size_t UsableMemory(CgroupMemory& cgroup) {
  const auto machine = static_cast<std::size_t>(::sysconf(_SC_PHYS_PAGES)) *
                       static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  return std::min<std::uint64_t>(machine, cgroup.Read());
}

}  // namespace coppice::io
