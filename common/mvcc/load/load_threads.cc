#include "common/mvcc/load/load_threads.h"

#include <algorithm>
#include <atomic>
#include <utility>
#include <vector>

#include "common/base/thread.h"

namespace coppice::mvcc {

void LoadThreads::ForEach(std::size_t tasks, const std::function<void(std::size_t)>& task) const {
  std::atomic<std::size_t> next{0};
  const auto work = [&] {
    for (std::size_t i = next++; i < tasks; i = next++) task(i);
  };
  std::vector<std::thread> helpers;
  while (helpers.size() + 1 < std::min(count, tasks)) {
    std::thread helper = TryStartThread([&] {
      if (on_start != nullptr) on_start();
      work();
    });
    if (!helper.joinable()) break;
    helpers.push_back(std::move(helper));
  }
  work();
  for (std::thread& helper : helpers) helper.join();
}

}  // namespace coppice::mvcc
