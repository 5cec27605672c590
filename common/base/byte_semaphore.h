#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <mutex>

namespace coppice {

// ByteSemaphore grants bytes in the order of the requests. It grants any size while less than the
// limit is in use, so a large request cannot starve, and the total exceeds the limit by at most one
// permit. Thread: any.
class ByteSemaphore {
 public:
  // A holder or a waiter. The semaphore outlives it. Thread: one at a time.
  class Permit {
   public:
    explicit Permit(ByteSemaphore& semaphore) : semaphore_(semaphore) {}
    ~Permit();
    Permit(const Permit&) = delete;
    Permit& operator=(const Permit&) = delete;

    // On a new permit. If this returns false, `wake` runs when the bytes are granted: on any
    // thread, and under the semaphore's lock.
    bool Acquire(std::size_t bytes, std::function<void()> wake);
    // Not while waiting. Growing fails if the others hold the whole limit.
    bool TryResize(std::size_t bytes);
    std::size_t bytes() const { return bytes_; }

   private:
    friend class ByteSemaphore;

    ByteSemaphore& semaphore_;
    std::size_t bytes_ = 0;
    std::function<void()> wake_;  // null unless it waits
    std::list<Permit*>::iterator place_;
  };

  explicit ByteSemaphore(std::size_t limit) : limit_(limit > 0 ? limit : 1) {}

  std::size_t limit() const { return limit_; }
  std::size_t waiting() const;

 private:
  void GrantWaiting();

  const std::size_t limit_;
  mutable std::mutex mutex_;
  std::size_t used_ = 0;
  std::list<Permit*> waiting_;  // empty while used_ < limit_
};

}  // namespace coppice
