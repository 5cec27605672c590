#pragma once

#include <cstddef>
#include <functional>

namespace coppice::mvcc {

// LoadThreads runs the steps of a load on the calling thread and on short-lived helper threads.
struct LoadThreads {
  std::size_t count = 1;         // the caller's included
  void (*on_start)() = nullptr;  // StoreOptions::on_load_thread

  // Calls `task` with each number below `tasks`, and waits for all. If the system refuses a thread,
  // the others do its work.
  void ForEach(std::size_t tasks, const std::function<void(std::size_t)>& task) const;
};

}  // namespace coppice::mvcc
