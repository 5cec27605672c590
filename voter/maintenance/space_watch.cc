#include "voter/maintenance/space_watch.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "common/mvcc/quota.h"

namespace coppice::voter {
namespace {

constexpr std::uint64_t kDiskReserve = 64U << 20;  // bytes kept back for deletes and compactions
constexpr Micros kSaidAgainMax = 30 * kSecond;

}  // namespace

// The log (--wal-dir) and the store may be on file systems of their own. After a restore or a
// snapshot the store is in store-N (process::StorePlace).
std::uint64_t SpaceWatch::FreeBytes() const {
  const std::string member = options_.data_dir + "/member";
  std::vector<std::string> directories = {member + "/wal", member + "/store"};
  const std::string prefix = member + "/";
  for (const std::string& name : disk_.List(member).value_or(std::vector<std::string>())) {
    if (name.starts_with("store-")) directories.push_back(prefix + name);
  }
  std::uint64_t free_bytes = UINT64_MAX;
  for (const std::string& directory : directories) {
    const auto free_here = disk_.FreeBytes(directory);
    if (free_here.ok()) free_bytes = std::min(free_bytes, *free_here);
  }
  return free_bytes;
}

bool SpaceWatch::IsRaised() const {
  const auto alarms = store_.Alarms();
  return std::find(alarms.begin(), alarms.end(),
                   std::pair(options_.self, mvcc::AlarmType::kNoSpace)) != alarms.end();
}

std::optional<mvcc::AlarmOp> SpaceWatch::Step(Time now, bool has_leader) {
  // A second of writes could fill the memory, so a shortage does not wait for the timer.
  const bool lacks_memory = LacksMemory(now);
  const bool due = now >= next_;
  if (!due && !lacks_memory) return std::nullopt;
  if (due) next_ = now + kSecond;
  if (!has_leader) return std::nullopt;
  if (IsRaised()) {
    pause_ = kSecond;
    requested_ = false;
    short_since_ = kNever;
    return std::nullopt;
  }
  if (!due && requested_) return std::nullopt;
  if (lacks_memory) {
    COPPICE_LOG(kWarn, "raising the NOSPACE alarm: {}", store_.MemoryShortage());
  }
  requested_ = lacks_memory || LacksDisk();
  if (!requested_) return std::nullopt;
  // A store that is stuck, as its disk is full, never learns that the alarm is there.
  next_ = now + pause_;
  pause_ = std::min(2 * pause_, kSaidAgainMax);
  return mvcc::AlarmOp{
      .activate = true, .member = options_.self, .type = mvcc::AlarmType::kNoSpace};
}

// A voter that works through a backlog passes states that the cluster has left, perhaps by deleting
// keys and clearing this very alarm. Such a shortage counts only if it outlasts the backlog.
bool SpaceWatch::LacksMemory(Time now) {
  constexpr Micros kRecent = 5 * kSecond;
  constexpr Micros kSweepTime = 3 * kSecond;  // for the compactions at the end of a backlog
  if (options_.memory.Fits(store_.Memory().demand())) {
    short_since_ = kNever;
    return false;
  }
  short_since_ = std::min(short_since_, now);
  Time fresh_as_of = 0;
  store_.Visit([&](const mvcc::ReadView& view) { fresh_as_of = view.fresh_as_of; });
  const bool behind = fresh_as_of == 0 || fresh_as_of < std::min(short_since_, now - kRecent);
  if (behind) memory_counts_from_ = now + kSweepTime;
  return now >= memory_counts_from_;
}

// Logs the figures if so.
bool SpaceWatch::LacksDisk() const {
  const std::uint64_t free_bytes = FreeBytes();
  const std::uint64_t used = mvcc::QuotaUsedBytes(store_, store_.DiskBytes());
  if (free_bytes >= kDiskReserve && used <= options_.quota_bytes) return false;
  COPPICE_LOG(kWarn,
              "raising the NOSPACE alarm: the store uses {} of its quota of {} bytes, and the "
              "fullest of the data and WAL disks has {} bytes free. Delete keys, compact or free "
              "disk space, then run `alarm disarm`",
              used, options_.quota_bytes, free_bytes);
  return true;
}

}  // namespace coppice::voter
