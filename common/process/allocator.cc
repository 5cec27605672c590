#include "common/process/allocator.h"

#include <jemalloc/jemalloc.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/prctl.h>

#include <atomic>
#include <csignal>
#include <cstdint>
#include <ctime>
#include <string>

#include "common/process/huge_page_policy.h"

// jemalloc reads it before main. By default it has four arenas a CPU; threads that share four have
// their own caches, and what lies free in an arena is lost to the others.
// What nobody has used for 10 s goes back to the machine by a thread of jemalloc's. Without it that
// happens only while memory is allocated, thus not when a client that held much leaves an idle
// process.
const char* malloc_conf = "narenas:4,background_thread:true,max_background_threads:1";

namespace coppice::process {
namespace {

constexpr int kArenas = 4;  // as malloc_conf says

extent_hooks_t* g_default = nullptr;  // written before there are threads
std::atomic<std::size_t> g_mapped{0};

std::uint64_t Read(const char* name) {
  std::uint64_t value = 0;
  std::size_t size = sizeof(value);
  (void)mallctl(name, &value, &size, nullptr, 0);
  return value;
}

void* Map(extent_hooks_t* /*hooks*/, void* at, std::size_t size, std::size_t alignment, bool* zero,
          bool* commit, unsigned arena) {
  void* const extent = g_default->alloc(g_default, at, size, alignment, zero, commit, arena);
  if (extent == nullptr) return nullptr;
  // Advice only: where the kernel has no huge pages, small ones do.
  if (g_mapped.fetch_add(size, std::memory_order_relaxed) >= kSmallPagesBelow) {
    (void)madvise(extent, size, MADV_HUGEPAGE);
  }
  return extent;
}

void* FollowHeapSize(void* /*unused*/) {
  HugePagePolicy policy;
  for (bool enabled = true;;) {
    const timespec second{1, 0};
    (void)nanosleep(&second, nullptr);
    std::uint64_t epoch = 1;  // writing it refreshes the statistics
    (void)mallctl("epoch", nullptr, nullptr, &epoch, sizeof(epoch));
    const bool wanted = policy.Sample(Read("stats.active"));
    if (wanted != enabled) (void)prctl(PR_SET_THP_DISABLE, wanted ? 0UL : 1UL, 0UL, 0UL, 0UL);
    enabled = wanted;
  }
}

// The thread runs until the process exits, and takes no signals.
void StartHugePagePolicy() {
  if (prctl(PR_GET_THP_DISABLE, 0UL, 0UL, 0UL, 0UL) != 0) return;  // the parent's choice stands
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  if (pthread_t thread{}; pthread_create(&thread, nullptr, FollowHeapSize, nullptr) == 0) {
    pthread_setname_np(thread, "huge-pages");
    pthread_detach(thread);
  }
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

}  // namespace

void UseHugePages() {
  static extent_hooks_t hooks;
  std::size_t size = sizeof(void*);  // of what is read
  if (mallctl("arena.0.extent_hooks", &g_default, &size, nullptr, 0) != 0) return;
  hooks = *g_default;
  hooks.alloc = Map;
  extent_hooks_t* ours = &hooks;
  for (int i = 0; i < kArenas; ++i) {  // makes those that are not there yet
    const std::string name = "arena." + std::to_string(i) + ".extent_hooks";
    (void)mallctl(name.c_str(), nullptr, nullptr, &ours, sizeof(void*));
  }
  StartHugePagePolicy();
}

std::size_t AllocatedByThread() {
  return Read("thread.allocated") - Read("thread.deallocated");
}

}  // namespace coppice::process
