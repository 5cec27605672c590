#pragma once

#include <cstddef>
#include <memory>

#include "common/io/turns.h"
#include "common/mvcc/store.h"
#include "common/node/requests/long_read.h"
#include "common/process/host.h"

namespace coppice::node {

// CompactionHasher computes the hash of each compaction on a worker thread, for
// HashKV to remember. The compaction's rows are not erased meanwhile, so it gives up on hashes that
// take too long. Thread: the core loop's.
class CompactionHasher {
 public:
  static constexpr std::size_t kRemembered = 10;  // as in etcd
  static constexpr Micros kDelayMax = 60 * kSecond;
  static constexpr Micros kAwaitedDelayMax = 2 * kSecond;

  CompactionHasher(io::Turns& turns, process::Host& host, mvcc::Store& store);
  ~CompactionHasher() { Stop(); }

  // To be called in every turn, and at least once a second. `delay_max` is how long erasing may
  // wait for hashes: kAwaitedDelayMax if a client waits until the rows are erased.
  void Step(Time now, Micros delay_max);
  void Stop();

 private:
  io::Turns& turns_;
  mvcc::Store& store_;
  Time began_ = 0;
  std::shared_ptr<LongEffort> effort_;             // null: the worker is idle
  std::unique_ptr<process::Host::Worker> worker_;  // null: stopped
};

}  // namespace coppice::node
