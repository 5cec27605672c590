#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "common/base/time.h"

namespace coppice::io {

// The order in which an overloaded loop serves its sockets, on every kind of node (ADR 0061).
enum class Priority : std::uint8_t {
  kPeer,       // other nodes, and the loop's own timer and wake-ups
  kKeepAlive,  // clients that are renewing leases, health probes, and peers that are connecting
  kClient,     // established clients, and accepting
  kNewcomer,   // clients from which nothing has been read yet
};

// ServiceOrder queues a loop's events by priority. While several priorities have a backlog, each
// gets twice the time of the next, so none starves (start-time fair queueing; Goyal et al., SIGCOMM
// 1996). One without a backlog goes before all lower ones that have one. Pure. Thread: its loop's.
class ServiceOrder {
 public:
  using Event = absl::AnyInvocable<void()>;

  void Push(Priority priority, Event&& event) {
    queues_[static_cast<std::size_t>(priority)].events.emplace_back(std::move(event), kNever);
    ++size_;
  }
  Event Pop();  // requires an event
  // Ends a turn that left events behind, and charges it to the priority of its last event.
  void EndTurn(Time began, Time now);

  std::size_t size() const { return size_; }
  // The end of the first turn that had no time for the last event of Pop. kNever if there was none.
  Time passed_over_at() const { return passed_over_at_; }

 private:
  struct Queue {
    bool empty() const { return next == events.size(); }

    std::vector<std::pair<Event, Time>> events;  // each with its passed_over_at
    std::size_t next = 0;
    Micros used = 0;  // virtual time
  };

  std::array<Queue, 4> queues_;  // by Priority
  std::size_t size_ = 0;
  std::size_t last_ = 0;  // the queue of the last Pop
  Time passed_over_at_ = kNever;
};

}  // namespace coppice::io
