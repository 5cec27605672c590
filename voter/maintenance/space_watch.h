#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/metrics.h"
#include "common/base/time.h"
#include "common/io/disk/disk.h"
#include "common/mvcc/store.h"

namespace coppice::voter {

// SpaceWatch measures this voter's free disk space, its memory and its use of the quota, and logs
// when a shortage begins or ends. A voter that replays a backlog passes states that the cluster has
// left, so the size of its data counts only once it has caught up. Thread: the core loop's.
class SpaceWatch {
 public:
  struct Options {
    NodeId self;
    std::string data_dir;
    std::uint64_t quota_bytes = 2ULL << 30;
    MemoryPlan memory{};  // the store's
  };
  struct State {
    bool caught_up = false;
    bool low_on_disk = false;    // another voter should lead
    bool short_of_disk = false;  // what is left is needed for deletes
    bool short_of_memory = false;
    bool over_quota = false;  // a write has added data beyond it since the last alarm
  };

  SpaceWatch(const Options& options, io::Disk& disk, const mvcc::Store& store)
      : options_(options), disk_(disk), store_(store) {}

  void AddMetrics(metrics::Registry& registry);
  // Checks the memory in every step, and the rest at short intervals and after large writes.
  // `led` is the term in which this voter leads, or 0. `failing` is node::Log::Input::failing.
  const State& Step(Time now, Term led, bool failing);
  // Called while a quota alarm is raised, so that earlier writes cannot raise it again.
  void ForgetWrites();
  Time NextDeadline() const { return sampled_at_ + kSecond; }

  const State& state() const { return state_; }
  std::uint64_t log_free_bytes() const { return log_free_bytes_; }  // UINT64_MAX: unknown

 private:
  struct Contents {
    std::uint64_t keys = 0;
    std::uint64_t value_bytes = 0;
    std::uint64_t history_bytes = 0;
  };

  void Sample(Time now, Term led);
  bool TakeGrowth();  // whether writes other than deletes have added data since the last call
  void CheckMemory(bool failing);
  void CheckDisk();
  void CheckQuota(Time now, bool leads, Time fresh_as_of);

  const Options options_;
  io::Disk& disk_;
  const mvcc::Store& store_;
  State state_;
  Time sampled_at_ = -kSecond;
  std::uint64_t sampled_history_bytes_ = 0;
  Time over_quota_since_ = kNever;
  std::optional<Contents> contents_;  // at the last sample, if the store had caught up
  std::uint64_t log_free_bytes_ = UINT64_MAX;
  std::atomic<bool> disk_gauge_{false};
  std::atomic<bool> memory_gauge_{false};
};

}  // namespace coppice::voter
