#include "common/mvcc/rocksdb/space_keeper.h"

#include <fmt/format.h>
#include <pthread.h>

#include <algorithm>
#include <string>
#include <thread>
#include <utility>

#include "common/base/disk_quota.h"
#include "common/base/log.h"
#include "common/base/memory_plan.h"
#include "common/mvcc/rocksdb/rocksdb_merger.h"

namespace coppice::mvcc {
namespace {

constexpr std::chrono::milliseconds kSpaceCheckInterval{500};
constexpr std::chrono::milliseconds kStarvedCheckInterval{50};
constexpr std::chrono::milliseconds kCompactionCheckInterval{5};
constexpr std::chrono::seconds kStarvedFor{10};  // RocksDB retries every second
constexpr std::chrono::seconds kReclaimRetry{2};
// A refused compaction sleeps for a second. Until then, RocksDB keeps all files written since.
constexpr std::chrono::milliseconds kDeletionDelay{1100};
// Below this, erased rows do not wait until RocksDB happens to compact them.
constexpr std::uint64_t kReclaimFreeBytes = 256U << 20;
// Below this, a flush waits for them to be reclaimed, while there is still room to rewrite a file.
constexpr std::uint64_t kReclaimFirstBytes = 64U << 20;
constexpr double kReclaimShareMin = 0.25;
constexpr int kPasses = 5;  // for a caller that needs the space, while files are in use
constexpr std::uint64_t kHeldBytesMin = 1U << 20;  // less is never worth a backup

}  // namespace

bool HoldsNeededSpace(std::uint64_t held_bytes, std::uint64_t free_bytes,
                      std::uint64_t flush_bytes) {
  const std::uint64_t left = free_bytes - std::min(free_bytes, flush_bytes);
  return left < kReclaimFirstBytes && held_bytes >= std::max(left / 4, kHeldBytesMin);
}

SpaceKeeper::SpaceKeeper(const Environment& environment, std::optional<DiskReserve> reserve)
    : env_(environment), reserve_(std::move(reserve)), thread_([this] { Run(); }) {
  env_.space.SetBeforeFlush([this] { BeforeFlush(); });
}

SpaceKeeper::~SpaceKeeper() {
  env_.space.SetBeforeFlush(nullptr);
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  thread_.Join();
}

Reclaimed SpaceKeeper::ReclaimNow() {
  const std::lock_guard lock(reclaiming_);
  for (int pass = 1;; ++pass) {
    Reclaimed result = RunPass(0);
    const bool space_follows = result.needed_bytes != 0 && result.undeleted;
    if (!result.status.ok() || pass == kPasses) return result;
    if (!result.postponed && !space_follows) return result;
    std::this_thread::sleep_for(space_follows ? kDeletionDelay : pass * 2 * kStarvedCheckInterval);
  }
}

void SpaceKeeper::Run() {
  pthread_setname_np(pthread_self(), "store-space");
  while (true) {
    MeasureQuotas();
    if (reserve_) reserve_->Adjust();
    const bool pinned = env_.wait.waiting();  // see BeforeFlush
    if (!pinned) env_.collector.Poll();
    const bool starved = CheckStarved() && !pinned;
    for (auto* family : {&env_.rev, &env_.meta}) {
      if (starved && !ShortenLevel0(env_.db, *family, env_.space)) {
        env_.flusher.Interrupt(std::string(kNoRoomToCompact));
      }
    }
    if (starved || (!pinned && env_.space.FreeBytes() < kReclaimFreeBytes)) ReclaimIfDue();
    std::unique_lock lock(mutex_);
    const auto interval = starved ? kStarvedCheckInterval : kSpaceCheckInterval;
    if (changed_.wait_for(lock, interval, [this] { return stopping_; })) return;
  }
}

bool SpaceKeeper::CheckStarved() {
  const Clock::time_point now = Clock::now();
  if (!env_.space.TakeStarved()) return now < starved_until_;
  if (now >= starved_until_) {
    COPPICE_LOG(kWarn,
                "the store's disk has {} MiB free, too little for RocksDB's compactions: SST files "
                "are rewritten one at a time",
                env_.space.FreeBytes() >> 20);
  }
  starved_until_ = now + kStarvedFor;
  return true;
}

void SpaceKeeper::ReclaimIfDue() {
  const Clock::time_point now = Clock::now();
  const std::unique_lock lock(reclaiming_, std::try_to_lock);
  if (!lock || now < rested_at_ || (!TakeWork() && now < retry_at_)) return;
  // Others may wait for this pass. The hang detector knows the engine's work by this prefix.
  pthread_setname_np(pthread_self(), "rocksdb:reclaim");
  Reclaim(kReclaimShareMin);
  pthread_setname_np(pthread_self(), "store-space");
}

// A running flush keeps all SST files from being deleted. Once it waits for space, rewriting them
// would only take more.
void SpaceKeeper::BeforeFlush() {
  const std::uint64_t bytes = FlushBytes();
  for (int pass = 1; pass <= kPasses && WaitForCompactionsIfShort(bytes); ++pass) {
    const std::lock_guard lock(reclaiming_);
    const bool fits = env_.space.Fits(bytes, bytes);
    if (!TakeWork() && fits) return;
    const Reclaimed result = Reclaim(fits ? kReclaimShareMin : 0);
    if (!result.postponed || !result.status.ok() || env_.space.Fits(bytes, bytes)) return;
    std::this_thread::sleep_for(kStarvedCheckInterval);
  }
}

// A compaction's files cannot be reclaimed, and if it ends during the flush, both its input and its
// output stay. The wait is short, because a compaction is abandoned when it runs out of space.
bool SpaceKeeper::WaitForCompactionsIfShort(std::uint64_t flush_bytes) const {
  while (!env_.stop_reclaiming && flush_bytes + kReclaimFirstBytes > env_.space.FreeBytes()) {
    if (!env_.space.Compacting()) return true;
    std::this_thread::sleep_for(kCompactionCheckInterval);
  }
  return false;
}

std::uint64_t SpaceKeeper::FlushBytes() const {
  std::uint64_t bytes = 0;
  env_.db.GetIntProperty(&env_.rev, rocksdb::DB::Properties::kCurSizeAllMemTables, &bytes);
  return bytes;
}

Reclaimed SpaceKeeper::RunPass(double share_min) const {
  return ReclaimTables(env_.db, env_.rev, env_.snapshots, env_.space, share_min,
                       env_.stop_reclaiming);
}

// Whether a pass could free more than the last one did.
bool SpaceKeeper::TakeWork() {
  const auto yields = [this](const auto& held) {
    return !env_.snapshots.IsOpen(held.first) ||
           HoldsNeededSpace(held.second, env_.space.FreeBytes(), FlushBytes());
  };
  return env_.space.TakeErased() || std::any_of(held_bytes_.begin(), held_bytes_.end(), yields);
}

bool SpaceKeeper::ReleaseSnapshots() {
  const std::uint64_t free = env_.space.FreeBytes();
  bool released = false;
  for (const auto& [id, bytes] : held_bytes_) {
    // Once a flush waits, nothing can be freed: see BeforeFlush.
    if (env_.wait.waiting() || !HoldsNeededSpace(bytes, free, FlushBytes())) continue;
    released = true;
    if (!env_.snapshots.IsOpen(id)) continue;  // it was closed during the pass
    const std::string reason = fmt::format(
        "the disk is nearly full ({} free): canceled a backup, snapshot transfer or hash that kept "
        "{} of compacted history on it",
        FormatMiB(free), FormatMiB(bytes));
    COPPICE_LOG(kWarn, "{}", reason);
    env_.snapshots.Cancel(id, MakeStatus(StatusCode::kResourceExhausted,
                                         "coppice: " + reason + ". Retry, or use another node"));
  }
  return released;
}

// A pass reads the whole store, so the pauses after it follow its duration.
Reclaimed SpaceKeeper::Reclaim(double share_min) {
  if (env_.stop_reclaiming) return {};
  const Clock::time_point began = Clock::now();
  Reclaimed result;
  for (int pass = 1; pass <= kPasses; ++pass) {
    result = RunPass(share_min);
    held_bytes_ = result.held_bytes;
    if (!result.status.ok() || !ReleaseSnapshots()) break;
  }
  if (!result.status.ok() && !env_.stop_reclaiming) {
    COPPICE_LOG(kError, "cannot reclaim the store's unused space: {}", result.status.ToString());
  }
  const Clock::time_point now = Clock::now();
  const bool complete = !result.postponed && result.needed_bytes == 0;
  rested_at_ = now + (now - began);
  retry_at_ = complete ? Clock::time_point::max() : now + 10 * (now - began) + kReclaimRetry;
  return result;
}

}  // namespace coppice::mvcc
