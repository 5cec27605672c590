#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <thread>

// A running server may be refused a new thread at any time, because it shares its limit with the
// other processes of its user or cgroup (common/io/README.md, "Thread limits").
namespace coppice {

// Returns a thread that is not joinable if the system refuses to start one.
std::thread TryStartThread(std::function<void()> work);
// Only for threads that are started once, during startup.
std::thread StartThreadOrExit(std::function<void()> work);

// Ensures that `count` idle threads are ready for Thread, and ends startup: from now on, a thread
// that finishes a Thread's work stays for the next one. Thread: any.
void ReserveThreads(std::size_t count);

// Thread runs work that the process cannot do without, on an idle thread or else on a new one.
// If the system refuses that, the process exits with an error during startup. Later, which means
// that too few were reserved, the constructor waits. The work must not change its thread's priority
// or signal mask. Thread: one at a time.
class Thread {
 public:
  Thread() = default;
  explicit Thread(std::function<void()> work);
  Thread(Thread&&) noexcept = default;
  Thread& operator=(Thread&& other) noexcept;
  ~Thread() { Join(); }

  // Waits for the work, if any. Its thread is then available again.
  void Join();

 private:
  std::shared_ptr<bool> finished_;  // protected by the pool's mutex
};

}  // namespace coppice
