#include "voter/maintenance/space_watch.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "common/mvcc/quota.h"
#include "common/mvcc/reserve.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kDiskLow = 64U << 20;
constexpr std::uint64_t kDiskHysteresis = 8U << 20;
constexpr Micros kSpaceSampleInterval = 100 * kMillisecond;
constexpr Micros kLowSampleInterval = 10 * kMillisecond;
// A fast writer could otherwise use the whole margin between low and short within one interval.
constexpr std::uint64_t kGrowthPerSample = 2U << 20;
constexpr Micros kCaughtUpStaleness = 3 * kSecond;  // an idle voter sends a round each second

struct StoreDisk {
  std::uint64_t free_bytes = UINT64_MAX;
  std::uint64_t reserved_bytes = 0;  // for ordinary writes
};

// After a restore or a snapshot the store is in store-N (process::StorePlace). The reserve is read
// first, so that a concurrent release is not missed by both readings.
StoreDisk MeasureStoreDisk(io::Disk& disk, const std::string& member) {
  StoreDisk measured;
  for (const std::string& name : disk.List(member).value_or(std::vector<std::string>())) {
    if (name != "store" && !name.starts_with("store-")) continue;
    const std::string store = fmt::format("{}/{}", member, name);
    const auto file =
        disk.Open(fmt::format("{}/{}", store, mvcc::kReserveFile), io::Disk::Mode::kMustExist);
    const std::uint64_t size = file.ok() ? (*file)->Size().value_or(0) : 0;
    measured.reserved_bytes =
        std::max(measured.reserved_bytes, size - std::min(size, mvcc::kRecoveryReserveBytes));
    measured.free_bytes = std::min(measured.free_bytes, disk.FreeBytes(store).value_or(UINT64_MAX));
  }
  return measured;
}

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
  const bool grew = store_.HistoryBytes() >= sampled_history_bytes_ + kGrowthPerSample;
  if (grew || now >= sampled_at_ + interval) Sample(now, led);
  CheckMemory(failing);
  return state_;
}

void SpaceWatch::Sample(Time now, Term led) {
  sampled_at_ = now;
  sampled_history_bytes_ = store_.HistoryBytes();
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
                             : counts && !options_.memory.Current().Fits(store_.Memory().demand());
  if (std::exchange(state_.short_of_memory, lacks) == lacks) return;
  memory_gauge_ = lacks;
  if (lacks) {
    COPPICE_LOG(kWarn, "{}", store_.MemoryShortage());
  } else {
    COPPICE_LOG(kInfo, "this voter has enough memory again");
  }
}

// The log (--wal-dir) and the store may be on file systems of their own.
void SpaceWatch::CheckDisk() {
  const StoreDisk disk = MeasureStoreDisk(disk_, options_.data_dir + "/member");
  log_free_bytes_ = disk_.FreeBytes(options_.data_dir + "/member/wal").value_or(UINT64_MAX);
  // The next flush must fit, and so must a delete whose rows cannot wait in memory.
  const std::uint64_t owed = store_.upkeep().unflushed_bytes() +
                             mvcc::DiskForDelete(options_.memory.Current(), store_.Memory());
  const std::uint64_t free_bytes =
      std::min(log_free_bytes_, disk.free_bytes - std::min(disk.free_bytes, owed));
  const std::uint64_t needed =
      mvcc::kShortOfDiskBytes + (state_.short_of_disk ? kDiskHysteresis : 0);
  const auto lacks = [&](std::uint64_t free, std::uint64_t wanted, bool gets_reserve) {
    return free < wanted && wanted - free > (gets_reserve ? disk.reserved_bytes : 0);
  };
  // The log can count on the reserve only when the store is about to release it.
  state_.short_of_disk = lacks(disk.free_bytes, needed + owed, true) ||
                         lacks(log_free_bytes_, needed, disk.free_bytes < mvcc::kShortOfDiskBytes);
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

void SpaceWatch::ForgetWrites() {
  state_.over_quota = false;
  over_quota_since_ = kNever;
  TakeGrowth();
}

bool SpaceWatch::TakeGrowth() {
  const Contents now{store_.KeyCount(), store_.ValueBytes(), store_.HistoryBytes()};
  const Contents before = contents_.value_or(now);
  contents_ = state_.caught_up ? std::optional(now) : std::nullopt;
  if (now.value_bytes != before.value_bytes) return now.value_bytes > before.value_bytes;
  return now.keys >= before.keys && now.history_bytes > before.history_bytes;
}

// As in etcd, only a write raises the alarm. This catches the writes that QuotaGate does not
// refuse: those of an attached etcd, or of a leader with a larger quota.
//
// A follower's files may be full of rows that it has replayed and not yet reclaimed. So it counts
// only current values, and only if a later ReadIndex round shows that they are still current.
void SpaceWatch::CheckQuota(Time now, bool leads, Time fresh_as_of) {
  const std::uint64_t used = mvcc::QuotaUsedBytes(store_, leads ? store_.DiskBytes() : 0);
  if (TakeGrowth()) over_quota_since_ = std::min(over_quota_since_, now);
  if (used <= options_.quota_bytes) over_quota_since_ = kNever;
  const bool over = state_.caught_up && over_quota_since_ <= (leads ? now : fresh_as_of);
  if (std::exchange(state_.over_quota, over) || !over) return;
  COPPICE_LOG(kWarn,
              "raising the NOSPACE alarm: the store uses {} of its quota of {} bytes. Delete keys "
              "and compact, then run `alarm disarm`",
              used, options_.quota_bytes);
}

}  // namespace coppice::voter
