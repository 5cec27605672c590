#pragma once

#include <utility>
// Boost.Asio 1.74 needs <utility> before it.
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstddef>
#include <memory>
#include <unordered_set>
#include <vector>

#include "common/base/time.h"
#include "common/io/service_order.h"

namespace coppice::io {

class DescriptorWaits;

// AsioContext holds the io_context of one Loop, its timer, and the events that Asio has completed.
// Completion handlers only queue an event. The loop runs it later, after it has read its clock and
// left quiescence, and decides how many fit into a turn (ADR 0043).
//
// This header is slow to compile, so no other header includes it.
// Thread: its loop's, except Interrupt.
class AsioContext {
 public:
  using Event = ServiceOrder::Event;

  // Aborts if the process is out of descriptors.
  static std::unique_ptr<AsioContext> Create(Event on_timer);
  ~AsioContext();  // destroys the tasks that still wait

  // Queues the events that Asio has completed, and returns how many are queued in all. With `block`
  // it waits until there is one.
  std::size_t Collect(bool block);
  // Runs the next event. Returns false if there is none.
  bool DispatchOne();
  ServiceOrder& events() { return events_; }

  void SetTimer(Micros delay);  // replaces the previous setting
  void Interrupt();             // ends a blocking Collect, or the next one; any thread

 private:
  friend class DescriptorWaits;

  explicit AsioContext(Event on_timer) : on_timer_(std::move(on_timer)) {}

  // Other threads only post, so descriptors need no locks.
  boost::asio::io_context io_{BOOST_ASIO_CONCURRENCY_HINT_UNSAFE_IO};
  boost::asio::executor_work_guard<boost::asio::io_context::executor_type> work_{
      io_.get_executor()};
  boost::asio::steady_timer timer_{io_};
  Event on_timer_;
  ServiceOrder events_;
  std::vector<std::pair<Priority, Event>> due_;  // need no wait, and go last in the next Collect
  std::unordered_set<DescriptorWaits*> waits_;
};

}  // namespace coppice::io
