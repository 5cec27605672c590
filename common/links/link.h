#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/base/rng.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"

namespace coppice::links {

// Link keeps one connection to one node: it dials, and dials again after a failure or a loss. The
// pause doubles up to `pause_max`, and starts over when the node sends a frame. Destroying the link
// closes the connection; the observer hears nothing of it any more. Thread: its loop's.
class Link {
 public:
  static constexpr Micros kPauseMax = 500 * kMillisecond;
  static constexpr Micros kStartupPauseMax = 200 * kMillisecond;  // the process cannot serve yet

  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void OnUp(Link& link, io::Connection& connection) = 0;
    virtual void OnFrame(Link& link, const io::Frame& frame) = 0;
    virtual void OnPartialFrame(Link& /*link*/) {}              // see io::ConnectionHandler
    virtual void OnDown(Link& link, const Status& reason) = 0;  // after OnUp
    // A dial that did not end in OnUp.
    virtual void OnFailed(Link& /*link*/, const Status& /*reason*/) {}
  };
  struct Options {
    std::string host;
    std::uint16_t port = 0;
    io::ConnectionClass connection_class = io::ConnectionClass::kRequest;
    Micros pause_min = 20 * kMillisecond;
    Micros pause_max = kPauseMax;
    bool redial = true;
    std::vector<io::HostPort> alternates = {};  // the node's other addresses
    std::uint64_t node_id = 0;                  // see io::Destination
    // The pause before the first dial. An owner that rotates addresses passes its backoff on here.
    Micros first_pause = 0;
    std::string ip = {};  // see io::Destination
  };

  Link(io::Loop& loop, io::Transport& transport, Options options, Observer& observer, Rng rng);
  ~Link();
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;

  void Start();
  io::Connection* connection() const;  // null while it is down
  const Options& options() const;
  bool refused() const;  // the last dial was (io::DialFailure::refused)
  void Send(io::FrameType type, std::string_view payload);  // dropped while it is down
  void Close(const Status& reason);                         // redials, if that was asked for
  void RedialAfter(Micros pause);                           // in place of the next pause

  std::uint64_t tag = 0;  // the observer's own

 private:
  class Impl;
  std::shared_ptr<Impl> impl_;  // pending dials hold it too
};

}  // namespace coppice::links
