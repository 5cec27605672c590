#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/io/loop.h"
#include "common/io/transport/transport.h"

namespace coppice::proxy {

// TimedNetwork is one proxy's transport to hosts that have a distance and can be stopped. It runs
// them all on one driven loop and its own clock, so a test's result depends on no real time.
class TimedNetwork final : public Clock, public io::Transport {
 public:
  struct Host {
    io::Hello hello;
    io::ConnectionHandler* handler = nullptr;
    Micros round_trip = 200;
    bool distance_hidden = false;  // from the kernel, as by a TCP relay
    // The first time from a given one on at which the process runs; kNever if it hangs.
    std::function<Time(Time)> runs_at = [](Time time) { return time; };
    int dials = 0;
  };

  // A link keeps itself alive until its connection is closed.
  ~TimedNetwork() override {
    for (End& end : ends_) {
      if (!end.at_host) end.Closed(MakeStatus(StatusCode::kCancelled, "the test is over"));
    }
  }

  Time Now() const override { return now_; }
  std::int64_t UnixMicros() const override { return now_; }
  io::Loop& loop() { return loop_; }
  io::Hello& proxy_hello() { return proxy_; }
  // Time passes without a turn of the loop.
  void Freeze(Micros duration) { now_ += duration; }

  // Several hosts on one port accept connections in rotation, as a node's loops do.
  void Listen(std::uint16_t port, Host& host) { hosts_[port].push_back(&host); }
  void At(Time time, std::function<void()> event) { events_.emplace(time, std::move(event)); }
  // At `time`, or when the host runs again.
  void OnHost(Host& host, Time time, std::function<void()> event) {
    At(time, [this, &host, event = std::move(event)] {
      const Time runs_at = host.runs_at(now_);
      runs_at == now_ ? event() : At(runs_at, event);
    });
  }

  void RunFor(Micros duration) {
    const Time end = now_ + duration;
    for (;;) {
      const Time event = events_.empty() ? kNever : events_.begin()->first;
      const Time next = loop_.HasWork() ? now_ : std::min(event, loop_.NextTimer());
      now_ = std::clamp(next, now_, end);
      loop_.DriveWake();
      loop_.DriveTurn([this] { Deliver(); });
      if (next > end) return;
    }
  }

  void Dial(const std::string& /*host*/, std::uint16_t port, io::ConnectionClass /*kind*/,
            io::ConnectionHandler& handler, OnFailure /*on_failure*/) override {
    std::vector<Host*>& hosts = hosts_.at(port);
    Host& host = *hosts.front();
    std::rotate(hosts.begin(), hosts.begin() + 1, hosts.end());
    ++host.dials;
    End& dialer = ends_.emplace_back(*this, host, handler, /*at_host=*/false);
    End& acceptor = ends_.emplace_back(*this, host, *host.handler, /*at_host=*/true);
    dialer.other = &acceptor;
    acceptor.other = &dialer;
    OnHost(host, now_ + 2 * host.round_trip, [&dialer, &acceptor] {
      dialer.handler.OnOpen(dialer);
      acceptor.handler.OnOpen(acceptor);
    });
  }

 private:
  struct End final : io::Connection {
    End(TimedNetwork& network, Host& host, io::ConnectionHandler& handler, bool at_host)
        : network(network), host(host), handler(handler), at_host(at_host) {}

    const io::Hello& peer() const override { return at_host ? network.proxy_ : host.hello; }
    std::string& BeginFrame(const io::Frame& frame, std::size_t /*payload_size*/) override {
      other->inbox.emplace_back(frame, std::string());
      other->Arrive([end = other] { end->Receive(); });
      return other->inbox.back().second;
    }
    std::size_t unsent_bytes() const override { return 0; }
    void Close(const Status& reason) override {
      network.At(network.now_, [this, reason] { Closed(reason); });
      other->Arrive([end = other, reason] { end->Closed(reason); });
    }
    std::uint64_t id() const override { return number; }
    Micros round_trip() override { return host.distance_hidden ? 0 : host.round_trip; }

    void Arrive(std::function<void()> event) {
      const Time time = network.now_ + host.round_trip / 2;
      at_host ? network.OnHost(host, time, std::move(event)) : network.At(time, std::move(event));
    }
    void Receive() {
      auto [frame, payload] = std::move(inbox.front());
      inbox.pop_front();
      frame.payload = payload;
      if (!closed) handler.OnFrame(*this, frame);
    }
    void Closed(const Status& reason) {
      if (!std::exchange(closed, true)) handler.OnClosed(*this, reason);
    }

    TimedNetwork& network;
    Host& host;
    io::ConnectionHandler& handler;
    const bool at_host;
    const std::uint64_t number = ++network.last_id_;
    End* other = nullptr;
    std::deque<std::pair<io::Frame, std::string>> inbox;
    bool closed = false;
  };

  void Deliver() {
    while (!events_.empty() && events_.begin()->first <= now_) {
      events_.extract(events_.begin()).mapped()();
    }
  }

  Time now_ = 1000 * kSecond;
  io::Loop loop_{"test", *this};
  io::Hello proxy_;
  std::uint64_t last_id_ = 0;
  std::map<std::uint16_t, std::vector<Host*>> hosts_;
  std::deque<End> ends_;
  std::multimap<Time, std::function<void()>> events_;
};

}  // namespace coppice::proxy
