#include "client/ctl/history/space_budget.h"

#include <algorithm>
#include <array>
#include <numeric>

namespace coppice::ctl {
namespace {

constexpr std::int64_t kSpaceReserveMin = 128 << 10;
constexpr std::int64_t kBoltRowBytes = 96;           // the revision, fields and element header
constexpr std::int64_t kBoltPaddingMax = 64 << 10;   // the largest page size
constexpr std::int64_t kBoltCommitBytes = 32 << 10;  // copied branch and metadata pages
constexpr std::int64_t kCoppiceRowBytes = 160;
constexpr std::int64_t kIndexedValueMax = 128;  // larger values can be evicted from memory

std::int64_t RowGrowth(SpaceKind kind, const KeyRepair& repair) {
  const std::int64_t key = std::ssize(repair.key);
  const auto value = static_cast<std::int64_t>(repair.value.bytes);
  if (kind == SpaceKind::kCoppiceQuota) return 2 * key + value + kCoppiceRowBytes;
  if (kind == SpaceKind::kCoppiceMemory) {
    // The limit must also cover deleting the key, and the shares of buffers and the allocator.
    return 8 * (key + std::min(value, kIndexedValueMax) + kCoppiceRowBytes);
  }
  // Partly filled pages can triple a row. This also covers the 256 bytes that etcd adds to each put
  // when it checks a request.
  const std::int64_t row = key + value + kBoltRowBytes;
  return std::min(3 * row, row + kBoltPaddingMax);
}

}  // namespace

std::int64_t LargestLeafBytes(std::span<const KeyRepair> repairs) {
  std::array<std::int64_t, 4> largest{};
  for (const KeyRepair& repair : repairs) {
    if (!repair.pending()) continue;
    std::int64_t& least = *std::min_element(largest.begin(), largest.end());
    least = std::max(least, static_cast<std::int64_t>(repair.key.size() + repair.value.bytes));
  }
  return std::accumulate(largest.begin(), largest.end(), std::int64_t{0});
}

void SpaceBudget::Observe(Time now, const SpaceReading& reading) {
  const bool committed = reading.size != reading_.size || reading.in_use != reading_.in_use;
  reading_ = reading;
  const auto settle = [this](Time applied_by) {
    for (; !writes_.empty() && writes_.front().applied_at <= applied_by; writes_.pop_front()) {
      unreported_ -= writes_.front().cost;
    }
  };
  // The commit may have preceded the writes that only this reading shows as applied.
  if (!reading.lag && committed) settle(now);
  for (Write& write : writes_) {
    if (write.revision <= reading.applied) write.applied_at = std::min(write.applied_at, now);
  }
  if (reading.lag) settle(now - *reading.lag);
}

std::int64_t SpaceBudget::Cost(std::span<const KeyRepair> batch) const {
  std::int64_t cost = reading_.kind == SpaceKind::kEtcdQuota ? leaf_bytes_ + kBoltCommitBytes : 0;
  for (const KeyRepair& repair : batch) {
    if (repair.pending()) cost += RowGrowth(reading_.kind, repair);
  }
  return cost;
}

void SpaceBudget::Charge(std::int64_t cost, Revision revision) {
  writes_.push_back({.cost = cost, .revision = revision});
  unreported_ += cost;
}

std::int64_t SpaceBudget::Headroom() const {
  const std::int64_t reserve = std::max(reading_.limit / 100, kSpaceReserveMin);
  // The next puts of other clients copy the last leaf again, however small they are.
  const std::int64_t copies = reading_.kind == SpaceKind::kEtcdQuota ? 2 * leaf_bytes_ : 0;
  const std::int64_t left = reading_.limit - reading_.size - reserve - copies;
  // Costs are overestimates, so using up the last bytes would take ever more readings.
  return left < reserve ? 0 : left;
}

}  // namespace coppice::ctl
