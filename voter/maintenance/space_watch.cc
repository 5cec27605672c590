#include "voter/maintenance/space_watch.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "common/mvcc/quota.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kDiskLow = 64U << 20;
constexpr std::uint64_t kDiskReserve = 32U << 20;  // bytes kept back for deletes and compactions
constexpr std::uint64_t kDiskHysteresis = 8U << 20;
constexpr Micros kSpaceSampleInterval = 100 * kMillisecond;
constexpr Micros kLowSampleInterval = 10 * kMillisecond;
constexpr Micros kCaughtUpStaleness = 3 * kSecond;  // an idle voter sends a round each second

}  // namespace

void SpaceWatch::AddMetrics(metrics::Registry& registry) {
  for (const auto& [label, gauge] : {std::pair(R"(resource="disk")", &disk_gauge_),
                                     std::pair(R"(resource="memory")", &memory_gauge_)}) {
    registry.AddGauge("coppice_space_short", "1 while this voter is short of the resource", label,
                      [value = gauge] { return value->load() ? 1.0 : 0.0; });
  }
}

const SpaceWatch::State& SpaceWatch::Step(Time now, Term led, bool failing) {
  const Micros interval = state_.low_on_disk ? kLowSampleInterval : kSpaceSampleInterval;
  if (now >= sampled_at_ + interval) Sample(now, led);
  CheckMemory(failing);
  return state_;
}

void SpaceWatch::Sample(Time now, Term led) {
  sampled_at_ = now;
  const bool leads = led != Term();
  Time fresh_as_of = 0;
  store_.Visit([&](const mvcc::ReadView& view) {
    fresh_as_of = view.fresh_as_of;
    state_.caught_up =
        leads ? view.term == led : fresh_as_of != 0 && now - fresh_as_of <= kCaughtUpStaleness;
  });
  CheckDisk();
  CheckQuota(now, leads, fresh_as_of);
}

void SpaceWatch::CheckMemory(bool failing) {
  const bool counts = state_.caught_up || state_.short_of_memory;
  const bool lacks = failing ? !store_.MemoryShortage().empty()
                             : counts && !options_.memory.Fits(store_.Memory().demand());
  if (std::exchange(state_.short_of_memory, lacks) == lacks) return;
  memory_gauge_ = lacks;
  if (lacks) {
    COPPICE_LOG(kWarn, "{}", store_.MemoryShortage());
  } else {
    COPPICE_LOG(kInfo, "this voter has enough memory again");
  }
}

// What will be left after the next flush. After a restore or a snapshot the store is in store-N
// (process::StorePlace).
std::uint64_t SpaceWatch::StoreFreeBytes() const {
  const std::string member = options_.data_dir + "/member";
  const std::string prefix = member + "/";
  std::uint64_t free_bytes = disk_.FreeBytes(prefix + "store").value_or(UINT64_MAX);
  for (const std::string& name : disk_.List(member).value_or(std::vector<std::string>())) {
    if (!name.starts_with("store-")) continue;
    free_bytes = std::min(free_bytes, disk_.FreeBytes(prefix + name).value_or(UINT64_MAX));
  }
  return free_bytes - std::min<std::uint64_t>(free_bytes, store_.unflushed_bytes());
}

// The log (--wal-dir) and the store may be on file systems of their own.
void SpaceWatch::CheckDisk() {
  log_free_bytes_ = disk_.FreeBytes(options_.data_dir + "/member/wal").value_or(UINT64_MAX);
  const std::uint64_t free_bytes = std::min(log_free_bytes_, StoreFreeBytes());
  state_.short_of_disk = free_bytes < kDiskReserve + (state_.short_of_disk ? kDiskHysteresis : 0);
  const bool low = free_bytes < kDiskLow + (state_.low_on_disk ? kDiskHysteresis : 0);
  if (std::exchange(state_.low_on_disk, low) == low) return;
  disk_gauge_ = low;
  if (low) {
    COPPICE_LOG(kWarn,
                "this voter is low on disk space: the disk of its {} has {} bytes to spare. Free "
                "some space, or delete keys and compact",
                free_bytes == log_free_bytes_ ? "log" : "store", free_bytes);
  } else {
    COPPICE_LOG(kInfo, "this voter has enough disk space again");
  }
}

// A follower's files may be full of rows that it has replayed and not yet reclaimed. So it counts
// only current values, and only if a later ReadIndex round shows that they are still current.
void SpaceWatch::CheckQuota(Time now, bool leads, Time fresh_as_of) {
  const std::uint64_t used = mvcc::QuotaUsedBytes(store_, leads ? store_.DiskBytes() : 0);
  over_quota_since_ = used > options_.quota_bytes ? std::min(over_quota_since_, now) : kNever;
  const bool over = state_.caught_up && over_quota_since_ <= (leads ? now : fresh_as_of);
  if (std::exchange(state_.over_quota, over) || !over) return;
  COPPICE_LOG(kWarn,
              "raising the NOSPACE alarm: the store uses {} of its quota of {} bytes. Delete keys "
              "and compact, then run `alarm disarm`",
              used, options_.quota_bytes);
}

}  // namespace coppice::voter
