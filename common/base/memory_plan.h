#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>

// How a process divides its --memory-limit (docs/internals/adr/0042-memory-limit.md).
namespace coppice {

// The flags that a plan follows, in bytes. Those that are 0 derive from the limit.
struct MemoryFlags {
  std::uint64_t limit = 0;
  std::uint64_t client_budget = 0;
  std::uint64_t value_cache = 0;
};

// What a store's data takes that cannot be evicted, in bytes.
struct MemoryDemand {
  std::uint64_t index = 0;
  std::uint64_t deletion = 0;  // reserved for one request that deletes the keys
};

// MemoryPlan holds the size of each part of a process. The default plan has no limit.
//
// Its fields never change, but a cgroup's limit can. Whatever keeps a plan calls Current for each
// decision, or resizes itself when current_limit has changed. Thread: any.
struct MemoryPlan {
  MemoryFlags flags{.limit = UINT64_MAX};
  std::size_t client_bytes = SIZE_MAX;
  std::size_t watch_bytes = 256U << 20;  // a proxy's recent events
  // Each of: a memtable, the log window, the log tail, the event ring and the unapplied entries.
  std::size_t buffer_bytes = 64U << 20;
  std::size_t block_cache_bytes = 32U << 20;
  std::uint64_t value_bytes = UINT64_MAX;  // at most; values yield to the index
  // Shared by the index, the values and the reserve.
  std::uint64_t store_bytes = UINT64_MAX;
  std::uint64_t client_reserve_bytes = 0;  // of store_bytes
  std::uint64_t margin_bytes = 0;          // for the writes that precede the alarm in the log
  std::uint64_t allocator_bytes = 0;       // for fragmentation and unreturned pages
  // The limit in force (process::MemoryLimitWatch), which outlives all uses. Null: it is fixed.
  const std::atomic<std::uint64_t>* live_limit = nullptr;

  bool resizable() const { return live_limit != nullptr; }
  std::uint64_t current_limit() const {
    return resizable() ? live_limit->load(std::memory_order_relaxed) : flags.limit;
  }
  // The plan for current_limit, with the same other flags. It is not resizable.
  MemoryPlan Current() const;

  // What is left of store_bytes. A large delete and the clients share one reserve.
  std::uint64_t Spare(const MemoryDemand& demand) const;
  // False if a voter has to raise NOSPACE.
  bool Fits(const MemoryDemand& demand) const { return Spare(demand) > margin_bytes; }
  // The lowest limit, in whole MiB, at which `demand` fits with the same other flags.
  std::uint64_t LimitFor(const MemoryDemand& demand) const;
};

constexpr std::uint64_t kStoreMemoryMin = 128U << 20;  // of a voter or learner
constexpr std::uint64_t kProxyMemoryMin = 64U << 20;

// `flags.limit` must be set.
MemoryPlan PlanMemory(const MemoryFlags& flags);

// Rounded up, as a flag accepts it: "512MiB".
std::string FormatMiB(std::uint64_t bytes);

}  // namespace coppice
