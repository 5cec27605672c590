#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <utility>

#include "common/io/activity.h"

namespace coppice::rpc {

// ConnectionCensus keeps retired connections from piling up (ADR 0049). A connection that is
// retired for its age stays open for its streams, so a client that keeps opening streams would
// otherwise gain a connection per age. One per process. Thread: any.
class ConnectionCensus {
 public:
  static constexpr std::size_t kRetiredPerCurrent = 3;  // of one client address

  explicit ConnectionCensus(std::size_t connections_max) : connections_max_(connections_max) {}

  void Add(const io::Origin& client) {
    const std::lock_guard lock(mutex_);
    ++addresses_[{client.high, client.low}].current;
    ++total_;
  }
  // Counts a connection as retired. Returns false instead if it would linger, and its address has
  // its share of such connections or half of the process's connections are taken.
  bool Retire(const io::Origin& client, bool lingers) {
    const std::lock_guard lock(mutex_);
    Counts& counts = addresses_[{client.high, client.low}];
    const bool full =
        counts.retired >= kRetiredPerCurrent * counts.current || total_ >= connections_max_ / 2;
    if (lingers && full) return false;
    --counts.current;
    ++counts.retired;
    return true;
  }
  void Remove(const io::Origin& client, bool retired) {
    const std::lock_guard lock(mutex_);
    Counts& counts = addresses_[{client.high, client.low}];
    --(retired ? counts.retired : counts.current);
    --total_;
    if (counts.retired + counts.current == 0) addresses_.erase({client.high, client.low});
  }

 private:
  struct Counts {
    std::size_t current = 0;
    std::size_t retired = 0;
  };

  const std::size_t connections_max_;
  std::mutex mutex_;  // protects the rest
  std::map<std::pair<std::uint64_t, std::uint64_t>, Counts> addresses_;
  std::size_t total_ = 0;
};

}  // namespace coppice::rpc
