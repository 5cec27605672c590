#include "common/process/memory_limit_watch.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>

#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/process/flags/memory_flags.h"

namespace coppice::process {
namespace {

constexpr Micros kMemoryLimitPoll = 500 * kMillisecond;

struct ResizeCheck {
  void operator()() {
    const MemoryPlan current = plan.Current();
    if (std::exchange(limit, current.flags.limit) != current.flags.limit) resize(current);
    const Time now = loop->now();
    loop->RunAt(now - now % kMemoryLimitPoll + kMemoryLimitPoll, *this);  // as a resting io::Ticker
  }

  io::Loop* loop;
  MemoryPlan plan;
  std::uint64_t limit;
  std::function<void(const MemoryPlan&)> resize;
};

}  // namespace

MemoryLimitWatch::MemoryLimitWatch(CommonFlags& flags, NodeRole role,
                                   void (*on_change)(std::uint64_t))
    : limit_(flags.memory.flags.limit), role_(role), on_change_(on_change), flags_(flags) {
  if (flags.memory_limit == 0) flags.memory.live_limit = &limit_;
  thread_ = StartThreadOrExit([this] { Poll(); });
}

MemoryLimitWatch::~MemoryLimitWatch() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  stop_.notify_one();
  thread_.join();
}

void MemoryLimitWatch::Poll() {
  pthread_setname_np(pthread_self(), "memory-limit");
  const auto pause = [this] {
    std::unique_lock lock(mutex_);
    return !stop_.wait_for(lock, std::chrono::microseconds(kMemoryLimitPoll),
                           [this] { return stopped_; });
  };
  std::uint64_t published = 0;
  do {
    const std::uint64_t usable = io::UsableMemory(cgroup_);
    if (std::exchange(published, usable) != usable) Publish(usable);
  } while (pause());
}

void MemoryLimitWatch::Publish(std::uint64_t usable_bytes) {
  const auto logged = std::exchange(flags_.warnings, {});
  if (!ResolveMemory(flags_, role_, usable_bytes).ok()) return;  // startup has checked the flags
  const std::uint64_t limit = flags_.memory.flags.limit;
  if (const std::uint64_t before = limit_.exchange(limit); before != limit) {
    on_change_(limit);
    COPPICE_LOG(kInfo, "the memory limit has changed from {} to {}", FormatMiB(before),
                FormatMiB(limit));
  }
  for (const std::string& warning : flags_.warnings) {
    if (std::ranges::count(logged, warning) == 0) COPPICE_LOG(kWarn, "{}", warning);
  }
}

void OnMemoryResize(io::Loop& loop, const MemoryPlan& plan,
                    std::function<void(const MemoryPlan&)> resize) {
  if (plan.resizable()) loop.Post(ResizeCheck{&loop, plan, plan.flags.limit, std::move(resize)});
}

}  // namespace coppice::process
