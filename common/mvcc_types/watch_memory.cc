#include "common/mvcc_types/watch_memory.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/metrics.h"

namespace coppice::mvcc {
namespace {

// About what an idle process takes.
constexpr std::uint64_t kIdleProxyBytes = 16U << 20;
constexpr std::uint64_t kIdleStoreBytes = 32U << 20;

// In 32nds of the memory limit. What watches leave is for buffers, bursts of requests and the
// allocator.
constexpr std::uint64_t kCeilingParts = 26;  // of the whole process, for a new watch
constexpr std::uint64_t kFloorParts = 2;     // that watches get, whatever else is in use
constexpr std::uint64_t kReserveParts = 1;
// What resumed and few watchers may take above the ceiling. Otherwise a little growth of the data
// would use up the reserve, and one client's leak would lock out all others.
constexpr std::uint64_t kResumedExcessParts = 2;
constexpr std::uint64_t kFewExcessParts = 3;

std::uint64_t PartsOf(const MemoryPlan& plan, std::uint64_t parts) {
  return plan.current_limit() / 32 * parts;
}

}  // namespace

std::size_t KeyBytesOf(const KeyRange& range) {
  const auto allocated = [](const std::string& key) -> std::size_t {
    constexpr std::size_t kInlineMax = 15;
    return key.size() <= kInlineMax ? 0 : key.size() + std::max<std::size_t>(8, key.size() / 8);
  };
  return allocated(range.begin) + allocated(range.end);
}

WatchMemory::WatchMemory(Budget& held, const Budget& clients, const MemoryPlan& plan,
                         std::function<std::uint64_t()> data)
    : held_(held), clients_(clients), plan_(plan), data_(std::move(data)) {}

std::uint64_t WatchMemory::limit() const {
  // A third of a connection's charge is for buffers that are only resident within huge pages.
  const std::uint64_t others =
      clients_.used() / 3 * 2 + (data_ ? kIdleStoreBytes + data_() : kIdleProxyBytes);
  const std::uint64_t ceiling = PartsOf(plan_, kCeilingParts);
  return std::max(ceiling - std::min(ceiling, others), PartsOf(plan_, kFloorParts));
}

std::uint64_t WatchMemory::left() const {
  const std::uint64_t most = limit();
  return most - std::min<std::uint64_t>(most, held_.used());
}

bool WatchMemory::Admits(std::size_t key_bytes, Claim claim) const {
  if (claim == Claim::kMany) return left() > key_bytes + PartsOf(plan_, kReserveParts);
  const std::uint64_t excess = claim == Claim::kFew ? kFewExcessParts : kResumedExcessParts;
  return held_.used() + key_bytes < limit() + PartsOf(plan_, excess);
}

void WatchMemory::AddMetrics(metrics::Registry& registry) const {
  registry.AddGauge("coppice_watch_memory_bytes", "Memory taken by watches, without their events",
                    {}, [this] { return static_cast<double>(held_.used()); });
  registry.AddGauge("coppice_watch_memory_limit_bytes", "Memory that watches may take now", {},
                    [this] { return static_cast<double>(limit()); });
}

}  // namespace coppice::mvcc
