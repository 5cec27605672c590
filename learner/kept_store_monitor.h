#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "common/io/timer.h"
#include "common/node/store_tier.h"
#include "learner/kept_stores.h"

namespace coppice::learner {

// KeptStoreMonitor reports a running learner's kept stores, and a lack of disk space that involves
// them. While there are any, it lists them every second on a worker thread. With `may_delete`, it
// deletes the oldest when space is short. Thread: built on main's, then the core loop's.
class KeptStoreMonitor {
 public:
  // Adds its metrics and status to `tier`. Both references outlive this, which outlives the running
  // of the loops. `release_space` frees what is worth less than a store, and returns whether there
  // was any.
  KeptStoreMonitor(const KeptStores& stores, node::StoreTier& tier, bool may_delete,
                   std::function<bool()> release_space);

  void Start() { Schedule(); }
  // Whether the learner can switch to a new store now. If not, it is unready while the calls are
  // repeated, for a reason that begins with `refusal`.
  bool RequestSwitch(std::string_view refusal);
  // After RequestSwitch has returned true and the loops have stopped: whether to keep the store.
  bool KeepsStore() const { return !gives_up_store_ && HasKeys(); }

 private:
  struct Published {
    std::vector<std::string> paths;
    std::string shortage;  // why the learner is unready, with the remedy
  };

  bool HasKeys() const;
  std::uint64_t FreeBytes() const;
  void Schedule();
  void CheckSpace();
  void DeleteOldest();
  void ListStores();  // on the worker
  void SetShortage(const std::string& cause);
  Published published() const;  // any thread
  process::Host::Worker& worker();

  const KeptStores& stores_;
  node::StoreTier& tier_;
  io::Loop& loop_;
  const bool may_delete_;
  const std::function<bool()> release_space_;
  io::Timer timer_{loop_};
  Time switch_wanted_until_ = 0;
  int disks_full_ = 0;           // as in StateFetcher::Counts, at the last check
  bool snapshot_stuck_ = false;  // the snapshot that is needed did not fit
  bool gives_up_store_ = false;  // although it has keys
  bool deleting_ = false;
  Status last_deletion_;  // belongs to the worker

  mutable std::mutex mutex_;
  Published published_;  // guarded by mutex_

  std::unique_ptr<process::Host::Worker> worker_;  // null until needed; dies before what it writes
};

}  // namespace coppice::learner
