#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <thread>

#include "common/base/memory_plan.h"
#include "common/base/node_role.h"
#include "common/io/cgroup.h"
#include "common/io/loop.h"
#include "common/process/flags/flags.h"

namespace coppice::process {

// MemoryLimitWatch publishes the cgroup's memory limit as MemoryPlan::live_limit
// (docs/internals/adr/0042-memory-limit.md). It polls on a thread of its own, so the limit is also
// current while a node is rebuilt. With an explicit --memory-limit it only warns. Thread: main's.
class MemoryLimitWatch {
 public:
  // Makes `flags.memory`, which ResolveMemory has set, resizable. This must outlive the users of
  // that plan. The thread calls `on_change` with each new limit.
  MemoryLimitWatch(CommonFlags& flags, NodeRole role, void (*on_change)(std::uint64_t));
  ~MemoryLimitWatch();
  MemoryLimitWatch(const MemoryLimitWatch&) = delete;
  MemoryLimitWatch& operator=(const MemoryLimitWatch&) = delete;

 private:
  void Poll();
  void Publish(std::uint64_t usable_bytes);

  // All threads read it, so its cache line has nothing that is written often.
  alignas(64) std::atomic<std::uint64_t> limit_;
  const NodeRole role_;
  void (*const on_change_)(std::uint64_t);
  CommonFlags flags_;        // the thread's
  io::CgroupMemory cgroup_;  // the thread's

  std::mutex mutex_;  // protects stopped_
  std::condition_variable stop_;
  bool stopped_ = false;
  std::thread thread_;
};

// Calls `resize` on `loop` with the current plan whenever the limit has changed, at first from
// `plan.flags.limit`, for as long as the loop runs. Does nothing if `plan` is fixed. Thread: any.
void OnMemoryResize(io::Loop& loop, const MemoryPlan& plan,
                    std::function<void(const MemoryPlan&)> resize);

}  // namespace coppice::process
