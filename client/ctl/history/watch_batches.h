#pragma once

#include <condition_variable>
#include <cstddef>
#include <mutex>
#include <thread>
#include <vector>

#include "client/watcher.h"

namespace coppice::ctl {

// WatchBatches reads a watch on its own thread, so that a consumer that makes a call for each batch
// still keeps up. It pauses while a few MiB wait. The watcher outlives it. Thread: one.
class WatchBatches {
 public:
  explicit WatchBatches(client::Watcher& watcher) : watcher_(watcher) {}
  ~WatchBatches();  // cancels the watch
  WatchBatches(const WatchBatches&) = delete;
  WatchBatches& operator=(const WatchBatches&) = delete;

  // Waits for a response, and returns all that have arrived. Empty once the watch has ended.
  std::vector<etcdserverpb::WatchResponse> Take();
  // After that: the server's cancel, if it sent one.
  const etcdserverpb::WatchResponse& end() const { return end_; }

 private:
  void Read();

  client::Watcher& watcher_;
  std::mutex mutex_;  // protects all below
  std::condition_variable changed_;
  std::vector<etcdserverpb::WatchResponse> waiting_;
  std::size_t waiting_bytes_ = 0;
  etcdserverpb::WatchResponse end_;
  bool ended_ = false;
  std::thread thread_{[this] { Read(); }};
};

}  // namespace coppice::ctl
