#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <vector>

#include "common/base/status.h"
#include "loadgen/generator/options.h"

namespace coppice::loadgen {

// Returns the options of one of a run's threads. The threads' connections, watches, operations and
// rates add up to the run's.
Options OptionsOfThread(const Options& options, int thread);

// Barrier keeps a run's threads in the same phase, and holds their first error. Thread: any.
class Barrier {
 public:
  explicit Barrier(int threads) : threads_(threads) {}

  // Blocks until all threads have arrived and the last has called `action`, or until one fails.
  Status Wait(const std::function<Status()>& action);
  void Fail(const Status& status);
  Status status() const;

 private:
  const int threads_;
  mutable std::mutex mutex_;  // protects the members below
  std::condition_variable changed_;
  int arrived_ = 0;
  int phase_ = 0;
  Status status_;
};

// PutLog numbers a run's puts, so that a watcher can time and await those of every thread.
// Thread: any.
class PutLog {
 public:
  // Keeps the revisions of the keys below `watched_keys`.
  explicit PutLog(std::uint64_t watched_keys) : scheduled_(1U << 16), revisions_(watched_keys) {}

  // Returns the put's sequence number.
  std::uint64_t Add(Time scheduled);
  void Acknowledge(std::uint64_t key, Revision revision);

  // Valid for the last 65,536 puts.
  Time ScheduledAt(std::uint64_t sequence) const {
    return scheduled_[sequence % scheduled_.size()];
  }
  Revision LastRevision(std::uint64_t key) const { return revisions_[key]; }

 private:
  std::atomic<std::uint64_t> next_{0};
  std::vector<std::atomic<Time>> scheduled_;
  std::vector<std::atomic<Revision>> revisions_;
};

}  // namespace coppice::loadgen
