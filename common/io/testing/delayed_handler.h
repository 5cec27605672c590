#pragma once

#include <deque>
#include <string>

#include "common/base/clock.h"
#include "common/io/transport/transport.h"

namespace coppice::io {

// DelayedHandler passes frames on to a handler only after a delay on a test's clock. At one end of
// a MemoryNetwork connection, it makes that delay the round trip. Thread: one.
class DelayedHandler final : public ConnectionHandler {
 public:
  DelayedHandler(const Clock& clock, ConnectionHandler& handler)
      : clock_(clock), handler_(handler) {}

  // Passes on the frames whose delay is over.
  void Release() {
    while (!held_.empty() && held_.front().due <= clock_.Now()) {
      Held next = std::move(held_.front());
      held_.pop_front();
      next.frame.payload = next.payload;
      handler_.OnFrame(*next.connection, next.frame);
    }
  }

  void OnOpen(Connection& connection) override { handler_.OnOpen(connection); }
  void OnFrame(Connection& connection, const Frame& frame) override {
    held_.push_back({clock_.Now() + delay, &connection, frame, std::string(frame.payload)});
  }
  void OnClosed(Connection& connection, const Status& reason) override {
    std::erase_if(held_, [&](const Held& each) { return each.connection == &connection; });
    handler_.OnClosed(connection, reason);
  }

  Micros delay = 0;

 private:
  struct Held {
    Time due;
    Connection* connection;
    Frame frame;
    std::string payload;
  };

  const Clock& clock_;
  ConnectionHandler& handler_;
  std::deque<Held> held_;
};

}  // namespace coppice::io
