#include "common/process/allocator.h"

#include <gtest/gtest.h>
#include <jemalloc/jemalloc.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace coppice::process {
namespace {

// Whether the kernel was asked for huge pages where `address` is: "hg" among the flags of its
// mapping (proc(5), smaps). It says so whether or not the machine has any.
bool Advised(const void* address) {
  std::ifstream maps("/proc/self/smaps");
  const auto wanted = reinterpret_cast<std::uintptr_t>(address);
  bool here = false;
  for (std::string line; std::getline(maps, line);) {
    unsigned long begin = 0;
    unsigned long end = 0;
    if (std::sscanf(line.c_str(), "%lx-%lx ", &begin, &end) == 2) {
      here = begin <= wanted && wanted < end;
    } else if (here && line.starts_with("VmFlags:")) {
      return line.find(" hg") != std::string::npos;
    }
  }
  return false;
}

using Block = std::vector<char>;

TEST(Allocator, TheHeapIsMarkedForHugePagesWhichStartDisabled) {
  EXPECT_EQ(prctl(PR_GET_THP_DISABLE, 0UL, 0UL, 0UL, 0UL), 1);
  std::string mode;
  std::getline(std::ifstream("/sys/kernel/mm/transparent_hugepage/enabled"), mode);
  const Block block(4096);
  // In the other modes, a mark makes no difference and jemalloc sets none.
  EXPECT_EQ(Advised(block.data()), mode.find("[madvise]") != std::string::npos);
}

TEST(Allocator, AlignedBlocksComeFromItToo) {
  const std::size_t before = AllocatedByThread();
  void* const block = std::aligned_alloc(4096, 4096);
  ASSERT_EQ(AllocatedByThread() - before, 4096U);
  std::free(block);
}

[[noreturn]] void FreeOnNewThreads() {
  alarm(60);  // ends a deadlock
  UseHugePages();
  for (int thread = 0; thread < 8; ++thread) {  // they take the arenas in turn
    std::vector<std::unique_ptr<Block>> blocks(50'000);
    for (auto& block : blocks) block = std::make_unique<Block>(1100);
    std::thread([&blocks] { blocks.clear(); }).join();
  }
  _exit(0);
}

TEST(Allocator, AThreadThatOnlyFreesDoesNotDeadlock) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_EXIT(FreeOnNewThreads(), testing::ExitedWithCode(0), "");
}

[[noreturn]] void ExitWithArenasUsed(int loops, std::uint64_t limit_mib) {
  KeepResidentBelow(limit_mib << 20);
  PlanArenas(loops);
  std::set<unsigned> used;
  const auto start_loop = [&used] {
    TakeArena();
    unsigned arena = 0;
    std::size_t size = sizeof(arena);
    if (mallctl("thread.arena", &arena, &size, nullptr, 0) == 0) used.insert(arena);
  };
  start_loop();
  for (int loop = 1; loop < loops; ++loop) std::thread(start_loop).join();
  _exit(static_cast<int>(used.size()));
}

TEST(Allocator, EachLoopHasAnArenaIfTheLimitAllows) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_EXIT(ExitWithArenasUsed(64, 32768), testing::ExitedWithCode(64), "");
  EXPECT_EXIT(ExitWithArenasUsed(64, 1024), testing::ExitedWithCode(6), "");
}

TEST(Allocator, CountsWhatAThreadHas) {
  const std::size_t before = AllocatedByThread();
  auto block = std::make_unique<Block>(100'000);
  EXPECT_GE(AllocatedByThread(), before + 100'000);
  block.reset();
  EXPECT_EQ(AllocatedByThread(), before);
}

}  // namespace
}  // namespace coppice::process
