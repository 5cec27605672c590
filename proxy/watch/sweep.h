#pragma once

#include <iterator>
#include <optional>

#include "proxy/watch/watch_subscription.h"

namespace coppice::proxy {

// Sweep visits all values of an ordered map, `subscriptions_max` in each Poll. It begins
// `rebalance_after` after it was scheduled, so that a cause that comes and goes moves nothing.
template <typename Map>
class Sweep {
 public:
  Sweep(const MuxShared& shared, Map& map) : shared_(shared), map_(map) {}

  // A pending sweep is repeated, not postponed: a flapping backend would postpone it for ever.
  void Schedule() {
    again_ = at_ != kNever;
    if (!again_) at_ = shared_.now + shared_.options.rebalance_after;
  }
  // `visit` must not erase from the map.
  template <typename Visit>
  void Poll(const Visit& visit) {
    if (shared_.now < at_) return;
    auto it = last_ ? map_.upper_bound(*last_) : map_.begin();
    for (std::size_t i = 0; i < shared_.options.subscriptions_max && it != map_.end(); ++i, ++it) {
      visit(it->second);
    }
    if (it != map_.end()) {
      last_ = std::prev(it)->first;
      return;
    }
    last_.reset();
    at_ = kNever;
    if (again_) Schedule();
  }
  Time at() const { return at_; }

 private:
  const MuxShared& shared_;
  Map& map_;
  Time at_ = kNever;
  std::optional<typename Map::key_type> last_;  // visited
  bool again_ = false;
};

}  // namespace coppice::proxy
