#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>

namespace coppice {

// ByteSemaphore shares bytes among flows. A flow is one network's requests of one size class.
//
// Below the limit it grants any size, so a large request cannot starve. Beyond it, it still grants
// to a size class or a flow that holds little, so slow holders delay only their own kind. The flow
// that holds the least is served first. Its oldest request is next, but every fourth time its
// newest, which thus passes a backlog of clients that have stopped. Thread: any.
class ByteSemaphore {
  struct Flow;
  struct State;

 public:
  static constexpr std::size_t kClasses = 3;
  static std::size_t ClassOf(std::size_t bytes) {
    if (bytes <= 512U << 10) return 0;
    return bytes < 4U << 20 ? 1 : 2;
  }

  // A holder or a waiter. The semaphore outlives it. Thread: one at a time.
  class Permit {
   public:
    explicit Permit(ByteSemaphore& semaphore, std::uint64_t network = 0)
        : state_(*semaphore.state_), network_(network) {}
    ~Permit();
    Permit(const Permit&) = delete;
    Permit& operator=(const Permit&) = delete;

    // On a new permit. If this returns false, `wake` runs when the bytes are granted: on any
    // thread, and under the semaphore's lock.
    bool Acquire(std::size_t bytes, std::function<void()> wake);
    // Not while waiting. Growing fails where a new request would wait.
    bool TryResize(std::size_t bytes);
    std::size_t bytes() const { return bytes_; }

    // How many permits its flow has returned, other than revoked ones.
    std::uint64_t completions() const;
    void MarkRevoked() { revoked_ = true; }

   private:
    friend struct State;

    State& state_;
    const std::uint64_t network_;
    Flow* flow_ = nullptr;  // null until it asks for bytes
    std::size_t bytes_ = 0;
    bool revoked_ = false;
    std::function<void()> wake_;  // null unless it waits
    std::list<Permit*>::iterator place_;
  };

  explicit ByteSemaphore(std::size_t limit);
  ~ByteSemaphore();

  // Holders keep their bytes. Waiters that the new limit admits are woken.
  void SetLimit(std::size_t limit);
  std::size_t limit() const;
  std::size_t waiting() const;

 private:
  const std::unique_ptr<State> state_;
};

}  // namespace coppice
