#include "common/io/cgroup.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace coppice::io {
namespace {

struct Cgroups : ::testing::Test {
  void SetUp() override { ASSERT_NE(mkdtemp(top.data()), nullptr); }
  void TearDown() override { std::filesystem::remove_all(top); }

  void Append(const std::string& name, const std::string& line) const {
    const std::filesystem::path path = top + "/" + name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path, std::ios::app) << line << "\n";
  }
  void Mount(const std::string& root, const std::string& at, const std::string& kind) const {
    Append("mountinfo", "30 20 0:30 " + root + " " + top + "/" + at + " rw shared:4 - " + kind);
  }

  std::string top = ::testing::TempDir() + "cgroups-XXXXXX";
};

TEST_F(Cgroups, TheLowestLimitOfAnyAncestorCounts) {
  Append("cgroup", "0::/slice/pod/app");
  Mount("/", "fs", "cgroup2 cgroup2 rw");
  Append("fs/slice/pod/app/cpu.max", "max 100000");
  Append("fs/slice/pod/app/memory.max", "max");
  EXPECT_EQ(ReadCgroupLimits(top).cpus, CgroupLimits::kNone);
  EXPECT_EQ(ReadCgroupLimits(top).memory_bytes, CgroupLimits::kNone);
  Append("fs/slice/pod/cpu.max", "800000 100000");
  Append("fs/slice/cpu.max", "125000 50000");
  Append("fs/slice/pod/memory.max", "1000");
  Append("fs/memory.max", "2000");
  EXPECT_EQ(ReadCpuQuota(top), 2.5);
  EXPECT_EQ(ReadCgroupLimits(top).cpus, 3U);
  EXPECT_EQ(ReadCgroupLimits(top).memory_bytes, 1000U);
}

TEST_F(Cgroups, MemoryHighCountsIfItIsLower) {
  Append("cgroup", "0::/slice/app");
  Mount("/", "fs", "cgroup2 cgroup2 rw");
  Append("fs/slice/app/memory.max", "2000");
  Append("fs/slice/app/memory.high", "max");
  Append("fs/memory.high", "3000");
  EXPECT_EQ(ReadCgroupLimits(top).memory_bytes, 2000U);
  Append("fs/slice/memory.high", "1500");
  EXPECT_EQ(ReadCgroupLimits(top).memory_bytes, 1500U);
}

TEST_F(Cgroups, AVersion1ContainerSeesOnlyItsOwnSubtree) {
  Append("cgroup", "5:cpuset:/\n4:cpu,cpuacct:/docker/c/unit/app\n3:memory:/docker/c\n0::/");
  Mount("/docker/c", "cpu,cpuacct", "cgroup cgroup rw,cpu,cpuacct");
  Mount("/docker/c", "memory", "cgroup cgroup rw,memory");
  Append("cpu,cpuacct/cpu.cfs_quota_us", "-1");
  Append("cpu,cpuacct/cpu.cfs_period_us", "100000");
  Append("cpu,cpuacct/unit/cpu.cfs_quota_us", "50000");
  Append("cpu,cpuacct/unit/cpu.cfs_period_us", "100000");
  Append("memory/memory.limit_in_bytes", "9223372036854771712");
  Append("memory/memory.stat", "cache 1\nhierarchical_memory_limit 4096");
  EXPECT_EQ(ReadCgroupLimits(top).cpus, 1U);
  EXPECT_EQ(ReadCgroupLimits(top).memory_bytes, 4096U);
}

TEST_F(Cgroups, AMemoryLimitThatCannotBeReadKeepsItsLastValue) {
  Append("cgroup", "0::/app");
  Mount("/", "fs", "cgroup2 cgroup2 rw");
  Append("fs/memory.max", "9000");
  CgroupMemory memory(top);
  EXPECT_EQ(memory.Read(), 9000U);
  Append("fs/app/memory.max", "2000");
  EXPECT_EQ(memory.Read(), 2000U);
  const std::string path = top + "/fs/app/memory.max";
  for (const char* text : {"", "ma", "0", "-5", "12x", "99999999999999999999999"}) {
    std::ofstream(path) << text;
    EXPECT_EQ(memory.Read(), 2000U) << text;
  }
  std::filesystem::remove(path);
  EXPECT_EQ(memory.Read(), 2000U);
  Append("fs/app/memory.max", "max");
  EXPECT_EQ(memory.Read(), 9000U);
}

}  // namespace
}  // namespace coppice::io
