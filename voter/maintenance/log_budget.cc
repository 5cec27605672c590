#include "voter/maintenance/log_budget.h"

#include <algorithm>
#include <utility>

namespace coppice::voter {
namespace {

constexpr Micros kLogBudgetInterval = 250 * kMillisecond;
constexpr std::uint64_t kLogSegmentBytes = 64U << 20;  // the log shrinks in such steps
constexpr std::uint64_t kLogLimitMin = 256U << 20;
constexpr std::uint64_t kLogLimitMax = 4ULL << 30;
// For SpaceWatch's reserve, a segment, the memtables and a compaction of the engine.
constexpr std::uint64_t kLogLeavesFree = 384U << 20;
// With less free space, the current segment may be what keeps NOSPACE from clearing.
constexpr std::uint64_t kLogDiskFullBytes = 48U << 20;
constexpr std::uint64_t kLogSlackOnFullDisk = 8U << 20;
constexpr std::uint64_t kLogBytesPerStoreByte = 4;

}  // namespace

std::optional<LogBudget::Drop> LogBudget::Step(Time now, const Input& input) {
  next_ = now + kLogBudgetInterval;
  const bool has_flushed = std::exchange(flushed_, input.flushed) != input.flushed;
  // A larger store takes longer to restart, and the log has to cover that time.
  std::uint64_t limit = std::clamp(options_.quota_bytes / 2, kLogLimitMin, kLogLimitMax);
  // Replaying a much longer log would take more time and disk space than a snapshot does.
  limit = std::min(limit, std::max(kLogBytesPerStoreByte * input.store_bytes, kLogSegmentBytes));
  if (input.free_bytes < kLogLeavesFree) {
    const std::uint64_t missing = kLogLeavesFree - input.free_bytes;
    limit = std::min(limit, input.log_bytes - std::min(input.log_bytes, missing));
  }
  // The store may have more than the core loop was told of: a worker thread has applied it.
  const Index saved = std::min(input.flushed, input.applied);
  const bool full = input.free_bytes < kLogDiskFullBytes;
  const bool over = input.log_bytes > limit + (full ? kLogSlackOnFullDisk : kLogSegmentBytes);
  if (std::exchange(was_over_, over) && over) flush_through_ = input.applied;
  if (over) return Drop{saved, limit};
  if (!has_flushed || input.last.value() <= options_.entries_kept) return std::nullopt;
  return Drop{std::min(saved, input.last - options_.entries_kept), options_.bytes_kept};
}

}  // namespace coppice::voter
