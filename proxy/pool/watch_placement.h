#pragma once

#include <cstdint>
#include <optional>
#include <unordered_set>

#include "proxy/pool/connection_plan.h"
#include "proxy/pool/dialer.h"
#include "proxy/pool/discovery.h"
#include "proxy/routing/watch_chooser.h"

namespace coppice::proxy {

// Where a range is to be watched.
struct WatchHome {
  std::optional<BackendId> backend;  // none: it does not take the watch now
  bool chosen = false;               // there is one, connected or being dialed
  bool wait = false;                 // it was dialed just now: a new watch better waits for it
  NodeId dial{};                     // a learner that the plan did not want before; 0: none
};

// WatchEvents is what a Pool tells its loop's watches. `connection` is io::Connection::id().
class WatchEvents {
 public:
  virtual ~WatchEvents() = default;
  virtual void OnWatchFrame(std::uint64_t /*connection*/, const io::Frame& /*frame*/) {}
  virtual void OnConnectionLost(std::uint64_t /*connection*/) {}
  // At once, and every 100 ms while it is so.
  virtual void OnConnectionStale(std::uint64_t /*connection*/) {}
  virtual void OnConnectionFresh(std::uint64_t /*connection*/) {}
  // Some ranges are now better watched elsewhere.
  virtual void OnWatchHomesMoved() {}
  virtual bool HasWatches(std::uint64_t /*connection*/) const { return false; }
};

// WatchPlacement finds the learner that should serve a watched range, and tells a proxy loop's
// watches when a connection stops or starts being fit to serve them. Thread: its loop's.
class WatchPlacement {
 public:
  WatchPlacement(const Dialer& dialer, BackendTable& table, ConnectionPlan& plan, NodeId self)
      : dialer_(dialer), table_(table), plan_(plan), self_(self) {}

  // The learner for the range, by its hash and place(). None while there are few
  // learners: then ChooseForWatch chooses among the connected ones. `served`: the watch is open,
  // and only moves to where it is to stay.
  WatchHome Find(Time now, std::uint64_t range, std::optional<BackendId> avoid, bool served);

  // Call it when a connected backend's status may have changed.
  void Update(const Dialer::Entry& entry, WatchEvents& watches);
  void Lost(std::uint64_t connection) { fresh_.erase(connection); }
  // Call it every 100 ms, after the plan's update.
  void Tick(Time now, const Discovery& discovery, WatchEvents& watches);
  // This proxy's position among the proxies of its zone, ordered by name: WatchWant::place. Among
  // many it is a hash of the name, which spreads them without a list of the others.
  std::size_t place() const { return place_; }

 private:
  bool UpdatePlace(const Discovery& discovery);
  bool Misplaced(const WatchEvents& watches);

  const Dialer& dialer_;
  BackendTable& table_;
  ConnectionPlan& plan_;
  const NodeId self_;
  std::size_t place_ = 0;
  std::uint64_t registry_version_ = 0;  // of place_
  Time review_at_ = 0;
  std::unordered_set<std::uint64_t> fresh_;  // connections, as told to the watches
};

}  // namespace coppice::proxy
