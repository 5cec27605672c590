#include "client/ctl/history/watch_batches.h"

#include <utility>

namespace coppice::ctl {
namespace {

constexpr std::size_t kWaitingEventBytesMax = 4U << 20;

}  // namespace

WatchBatches::~WatchBatches() {
  std::unique_lock lock(mutex_);
  ended_ = true;
  lock.unlock();
  changed_.notify_all();
  watcher_.Cancel();
  thread_.join();
}

void WatchBatches::Read() {
  for (bool more = true; more;) {
    etcdserverpb::WatchResponse response;
    more = watcher_.Next(response);
    std::unique_lock lock(mutex_);
    if (more) {
      waiting_bytes_ += response.ByteSizeLong();
      waiting_.push_back(std::move(response));
    } else {
      end_ = std::move(response);
      ended_ = true;
    }
    changed_.notify_all();
    changed_.wait(lock, [this] { return ended_ || waiting_bytes_ < kWaitingEventBytesMax; });
    more = !ended_;
  }
}

std::vector<etcdserverpb::WatchResponse> WatchBatches::Take() {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return ended_ || !waiting_.empty(); });
  waiting_bytes_ = 0;
  changed_.notify_all();
  return std::exchange(waiting_, {});
}

}  // namespace coppice::ctl
