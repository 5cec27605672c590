#include "common/process/allocator.h"

#include <jemalloc/jemalloc.h>
#include <malloc.h>
#include <pthread.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/process/huge_page_policy.h"

// jemalloc reads it before main. By default it has four arenas a CPU; threads that share four have
// their own caches, and what lies free in an arena is lost to the others.
// What nobody has used for 10 s goes back to the machine by a thread of jemalloc's. Without it that
// happens only while memory is allocated, thus not when a client that held much leaves an idle
// process.
// Do not install extent hooks: with any, jemalloc 5.3 deadlocks in a thread that only frees memory.
const char* malloc_conf = "narenas:4,background_thread:true,max_background_threads:1,thp:always";

// conda-forge's jemalloc leaves this function to glibc, whose blocks jemalloc's free cannot take.
// Debian's archive overrides this definition.
extern "C" [[gnu::weak]] void* aligned_alloc(std::size_t alignment, std::size_t size) noexcept {
  return memalign(alignment, size);
}

namespace coppice::process {
namespace {

bool g_parent_allows_huge_pages = false;  // written before there are threads
std::atomic<std::uint64_t> g_resident_limit{UINT64_MAX};
std::atomic<std::uint64_t> g_fragmented{0};
// PlanArenas writes these two before any loop runs.
std::vector<unsigned> g_loop_arenas;
std::thread::id g_main_thread;
std::atomic<std::size_t> g_arenas_taken{0};

constexpr unsigned kSharedArenas = 4;  // as in malloc_conf; the main thread has the first
constexpr std::uint64_t kLimitPerArena = 512U << 20;
constexpr std::uint64_t kHugePagesLimitMin = 1U << 30;
constexpr std::uint64_t kGrowthPerMillisecond = 1U << 20;  // of a heap that grows at full speed

void AllowHugePages(bool allow) {
  (void)prctl(PR_SET_THP_DISABLE, allow ? 0UL : 1UL, 0UL, 0UL, 0UL);
}

void StartWithSmallPages() {
  g_parent_allows_huge_pages = prctl(PR_GET_THP_DISABLE, 0UL, 0UL, 0UL, 0UL) == 0;
  if (g_parent_allows_huge_pages) AllowHugePages(false);
}

// The constructors of shared libraries allocate, and only .preinit_array runs before them.
[[gnu::used, gnu::section(".preinit_array")]] void (*g_at_start)() = StartWithSmallPages;

std::uint64_t Read(const char* name) {
  std::uint64_t value = 0;
  std::size_t size = sizeof(value);
  (void)mallctl(name, &value, &size, nullptr, 0);
  return value;
}

// Resident anonymous memory as the kernel counts it, or 0 if that cannot be read.
std::uint64_t AnonymousBytes() {
  std::uint64_t mapped = 0;
  std::uint64_t resident = 0;
  std::uint64_t shared = 0;
  std::ifstream("/proc/self/statm") >> mapped >> resident >> shared;
  return (resident - shared) * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
}

// GrowthNotice ends the pause between two samples of the heap. Thread: any.
class GrowthNotice {
 public:
  // It is never destroyed, because the sampling thread outlives main.
  static GrowthNotice& Get() {
    static GrowthNotice& notice = *new GrowthNotice;
    return notice;
  }

  void Give() {
    const std::lock_guard lock(mutex_);
    given_ = true;
    changed_.notify_one();
  }

  // Returns whether a notice came before the timeout.
  bool Await(std::chrono::milliseconds timeout) {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, timeout, [this] { return given_; });
    return std::exchange(given_, false);
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool given_ = false;
};

void* FollowHeapSize(void* /*unused*/) {
  using std::chrono::milliseconds;
  constexpr milliseconds kFirstPause(10);
  HugePagePolicy policy;
  bool enabled = false;
  milliseconds pause = kFirstPause;
  while (true) {
    if (GrowthNotice::Get().Await(pause)) pause = kFirstPause;
    std::uint64_t epoch = 1;  // writing it refreshes the statistics
    (void)mallctl("epoch", nullptr, nullptr, &epoch, sizeof(epoch));
    const std::uint64_t active = Read("stats.active");
    const std::uint64_t resident = Read("stats.resident");
    const std::uint64_t limit = g_resident_limit;
    g_fragmented = active - std::min(active, Read("stats.allocated"));
    if (resident > limit / 3 * 2) ReturnFreePages();
    // A huge page is resident as a whole, however little of it jemalloc counts.
    const bool has_room = limit >= kHugePagesLimitMin && resident <= limit / 3 * 2;
    const std::uint64_t uncounted = has_room ? std::max(AnonymousBytes(), resident) - resident : 0;
    const bool wanted = policy.Sample(active, uncounted) && has_room && g_parent_allows_huge_pages;
    if (wanted != enabled) AllowHugePages(wanted);
    enabled = wanted;
    const std::uint64_t until_full_ms = (limit - std::min(limit, resident)) / kGrowthPerMillisecond;
    pause =
        std::min(pause * 5 / 4, milliseconds(std::clamp<std::uint64_t>(until_full_ms, 20, 1000)));
  }
}

}  // namespace

// The thread runs until the process exits, and takes no signals.
void UseHugePages() {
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

void ExpectHeapGrowth() {
  GrowthNotice::Get().Give();
}

void KeepResidentBelow(std::uint64_t limit_bytes) {
  const std::uint64_t before = g_resident_limit.exchange(limit_bytes);
  // The next sample may be a second away.
  if (before != UINT64_MAX && limit_bytes < before) ReturnFreePages();
}

void PlanArenas(int loops) {
  const std::uint64_t arenas = std::min(static_cast<std::uint64_t>(loops),
                                        kSharedArenas + g_resident_limit / kLimitPerArena);
  if (arenas <= kSharedArenas) return;
  g_main_thread = std::this_thread::get_id();
  for (unsigned i = 1; i < arenas; ++i) {
    unsigned arena = i;
    std::size_t size = sizeof(arena);
    if (i >= kSharedArenas && mallctl("arenas.create", &arena, &size, nullptr, 0) != 0) return;
    g_loop_arenas.push_back(arena);
  }
}

void TakeArena() {
  if (g_loop_arenas.empty() || std::this_thread::get_id() == g_main_thread) return;
  unsigned arena = g_loop_arenas[g_arenas_taken++ % g_loop_arenas.size()];
  (void)mallctl("thread.arena", nullptr, nullptr, &arena, sizeof(arena));
}

void TakeMainArena() {
  unsigned arena = 0;
  (void)mallctl("thread.arena", nullptr, nullptr, &arena, sizeof(arena));
}

std::uint64_t FragmentedBytes() {
  return g_fragmented.load(std::memory_order_relaxed);
}

void ReturnFreePages() {
  const std::string name = "arena." + std::to_string(MALLCTL_ARENAS_ALL) + ".purge";
  (void)mallctl(name.c_str(), nullptr, nullptr, nullptr, 0);
}

std::size_t AllocatedByThread() {
  return Read("thread.allocated") - Read("thread.deallocated");
}

}  // namespace coppice::process
