#pragma once

#include <sys/epoll.h>

#include <cstddef>
#include <cstdint>
#include <unordered_set>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "common/base/time.h"

namespace coppice::io {

class DescriptorWaits;

// Poller is the epoll instance of one Loop, with the loop's timer and its wake-up event.
//
// Descriptors are level-triggered and stay registered between waits. A connection that reads and
// waits again therefore costs no epoll_ctl, and no event can be lost. A descriptor is removed from
// the set only when it reports an event that nothing waits for (ADR 0043).
//
// Thread: its loop's, except Interrupt.
class Poller {
 public:
  using Task = absl::AnyInvocable<void()>;

  explicit Poller(Task on_timer);
  ~Poller();  // destroys the tasks that still wait
  Poller(const Poller&) = delete;
  Poller& operator=(const Poller&) = delete;

  // Collects events with one system call, unless some from the last call are still undispatched.
  // Returns how many there are.
  std::size_t Collect(bool block);
  // Runs the tasks of the next collected event. Returns false if there is none.
  bool DispatchOne();

  void SetTimer(Micros delay) const;  // replaces the previous setting
  void Interrupt() const;             // ends a blocking Collect, or the next one; any thread

 private:
  friend class DescriptorWaits;

  void DispatchTo(DescriptorWaits& waits, std::uint32_t events);

  const int epoll_;
  const int timer_;
  const int interrupt_;
  Task on_timer_;
  std::vector<epoll_event> events_;  // [next_, count_) are undispatched; a null target is void
  std::size_t next_ = 0;
  std::size_t count_ = 0;
  std::vector<epoll_event> injected_;  // for the next Collect
  std::vector<Task> cancelled_;        // destroyed by the next Collect
  std::unordered_set<DescriptorWaits*> registered_;
};

// DescriptorWaits holds at most one task that waits for a descriptor to become readable, and one
// that waits for it to become writable. Each runs once, also on an error or a hang-up. A task may
// own this object. Destroy this object before closing the descriptor; its tasks then do not run,
// but live until the loop's next turn. Thread: the poller's.
class DescriptorWaits {
 public:
  DescriptorWaits(Poller& poller, int descriptor);
  ~DescriptorWaits();
  DescriptorWaits(const DescriptorWaits&) = delete;
  DescriptorWaits& operator=(const DescriptorWaits&) = delete;

  // `ready`: the caller has buffered input, so the task is due whatever the kernel reports.
  void AwaitReadable(Poller::Task task, bool ready = false);
  void AwaitWritable(Poller::Task task);
  bool awaits_readable() const { return on_readable_ != nullptr; }
  bool awaits_writable() const { return on_writable_ != nullptr; }

 private:
  friend class Poller;

  void SetInterest(std::uint32_t events);
  void Inject(std::uint32_t events);
  void CancelTasks();

  Poller* poller_;  // null once that is destroyed
  const int descriptor_;
  std::uint32_t interest_ = 0;  // what epoll has; 0: the descriptor is not in the set
  Poller::Task on_readable_;
  Poller::Task on_writable_;
};

}  // namespace coppice::io
