#include "common/mvcc/rocksdb/space_keeper.h"

#include <pthread.h>

#include <string>
#include <utility>

#include "common/base/log.h"
#include "common/mvcc/rocksdb/rocksdb_merger.h"

namespace coppice::mvcc {
namespace {

constexpr std::chrono::milliseconds kSpaceCheckInterval{500};
constexpr std::chrono::milliseconds kStarvedCheckInterval{50};
constexpr std::chrono::seconds kStarvedFor{10};  // RocksDB retries every second
constexpr std::chrono::seconds kReclaimRetry{2};
// Below this, erased rows do not wait until RocksDB happens to compact them.
constexpr std::uint64_t kReclaimFreeBytes = 256U << 20;
constexpr double kReclaimShareMin = 0.25;

}  // namespace

SpaceKeeper::SpaceKeeper(const Environment& environment, std::optional<DiskReserve> reserve)
    : env_(environment), reserve_(std::move(reserve)), thread_([this] { Run(); }) {}

SpaceKeeper::~SpaceKeeper() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

Reclaimed SpaceKeeper::ReclaimNow() {
  constexpr int kPasses = 5;
  const std::lock_guard lock(reclaiming_);
  for (int pass = 1;; ++pass) {
    Reclaimed result = ReclaimTables(env_.db, env_.rev, env_.space, 0, env_.stop_reclaiming);
    if (!result.postponed || !result.status.ok() || pass == kPasses) return result;
    std::this_thread::sleep_for(pass * 2 * kStarvedCheckInterval);
  }
}

void SpaceKeeper::Run() {
  pthread_setname_np(pthread_self(), "store-space");
  while (true) {
    if (reserve_) reserve_->Adjust();
    const bool starved = CheckStarved();
    for (auto* family : {&env_.rev, &env_.meta}) {
      if (starved && !ShortenLevel0(env_.db, *family, env_.space)) {
        env_.flusher.Interrupt(std::string(kNoRoomToCompact));
      }
    }
    if (starved || env_.space.FreeBytes() < kReclaimFreeBytes) ReclaimIfDue();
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

// A pass reads the whole store, so the pause after it follows its duration.
void SpaceKeeper::ReclaimIfDue() {
  const Clock::time_point began = Clock::now();
  const std::unique_lock lock(reclaiming_, std::try_to_lock);
  if (!lock || began < reclaim_at_ || env_.stop_reclaiming) return;
  if (!env_.space.TakeErased() && !unfinished_) return;
  // ReclaimNow may wait for this pass. The hang detector knows the engine's work by this prefix.
  pthread_setname_np(pthread_self(), "rocksdb:reclaim");
  const Reclaimed result =
      ReclaimTables(env_.db, env_.rev, env_.space, kReclaimShareMin, env_.stop_reclaiming);
  pthread_setname_np(pthread_self(), "store-space");
  if (!result.status.ok() && !env_.stop_reclaiming) {
    COPPICE_LOG(kError, "cannot reclaim the store's unused space: {}", result.status.ToString());
  }
  unfinished_ = result.postponed || result.needed_bytes > 0;
  const Clock::time_point now = Clock::now();
  reclaim_at_ = now + (now - began) * (result.freed_bytes > 0 ? 1 : 10);
  if (unfinished_ && result.freed_bytes == 0) reclaim_at_ += kReclaimRetry;
}

}  // namespace coppice::mvcc
