#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>

#include "common/base/budget.h"
#include "common/base/time.h"

namespace coppice::metrics {
class Registry;
}

namespace coppice::mvcc {

struct EncodedEvents;
using EncodedEventsPtr = std::shared_ptr<const EncodedEvents>;

// The memory that a revision's events take, the allocator's overhead included.
std::size_t CostOf(const EncodedEvents& events);

// While memory is short, a receiver that takes next to nothing for so long has to release its
// events.
constexpr Micros kEventHoldMax = 3 * kSecond;

// In bytes.
struct EventLimits {
  // `reserved` is a proxy's --watch-buffer-bytes.
  static EventLimits For(std::size_t budget, int loops, std::size_t reserved = 0);

  std::size_t reserved = 0;           // held outside the budget
  std::size_t held = SIZE_MAX / 2;    // beyond `reserved`; then memory is short
  std::size_t revision = 512U << 20;  // of one revision for one watcher
  std::size_t step = 4U << 20;        // that a loop reads or encodes without a Ticket
  std::size_t link = 16U << 20;       // unsent on the connection to a proxy
  std::size_t shared = 1U << 10;      // smaller encodings are copied
};

// EventMemory accounts for the encoded events of a process, keeps one copy of each, and tells their
// producers when to pause (ADR 0048). It is a handle: copies refer to the same state. The default
// one counts nothing and is never short. Thread: any.
class EventMemory {
  struct State;

 public:
  // Charge is the part of EncodedEvents that returns their memory.
  class Charge {
   public:
    Charge() = default;
    Charge(Charge&&) = default;
    ~Charge();

   private:
    friend class EventMemory;
    std::shared_ptr<State> state_;
    std::size_t bytes_ = 0;
  };

  // Ticket is a loop's place in the queue for work beyond Allowance(). One loop at a time does such
  // work, so its temporary memory does not grow with the number of loops. Thread: one.
  class Ticket {
   public:
    explicit Ticket(const EventMemory& memory) : state_(memory.state_) {}
    ~Ticket() { Release(); }
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;

    // Joins the queue. Returns true from when it is first and memory is not short, until Release.
    bool Acquire();
    void Release();
    bool waits() const { return number_ != 0 && !granted_; }

   private:
    const std::shared_ptr<State> state_;
    std::uint64_t number_ = 0;  // 0: not in the queue
    bool granted_ = false;
  };

  EventMemory() = default;
  // `budget` outlives all events.
  EventMemory(const EventLimits& limits, Budget& budget);

  // Returns equal events that the process already holds, or else `events`, charged until they are
  // freed. A source calls this before a sink or another thread sees them. Idempotent; null is
  // allowed.
  EncodedEventsPtr Intern(EncodedEventsPtr events) const;

  // Large revisions have to wait, and stalled receivers are disconnected.
  bool is_short() const;
  // Small revisions have to wait, too.
  bool exhausted() const;
  // How many bytes of one revision a producer may make now without waiting.
  std::size_t Allowance() const;
  std::size_t used() const;
  void CountPause() const;
  void AddMetrics(metrics::Registry& registry) const;
  EventLimits limits() const;
  // Changes all limits but `shared`. Events that are held stay. Not on the default handle.
  // Thread: one at a time.
  void SetLimits(const EventLimits& limits) const;

 private:
  std::shared_ptr<State> state_;
};

}  // namespace coppice::mvcc
