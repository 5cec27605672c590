#include "proxy/pool/watch_placement.h"

#include <algorithm>
#include <utility>

#include "common/base/crc32c.h"

namespace coppice::proxy {
namespace {

constexpr Micros kReviewInterval = 5 * kSecond;  // longer than WatchMuxOptions::rebalance_after

}  // namespace

WatchHome WatchPlacement::Find(Time now, std::uint64_t range, std::optional<BackendId> avoid,
                               bool served) {
  if (plan_.all()) return {};
  const NodeId except = avoid ? dialer_.At(*avoid).node : NodeId();
  const std::vector<WatchCandidate> candidates = plan_.WatchCandidates(except, served);
  const std::optional<std::size_t> chosen = PlaceWatch(candidates, range, place_);
  if (!chosen) return {};
  const NodeId learner = candidates[*chosen].node;
  const ConnectionPlan::Dialing dialing = plan_.WantForWatch(now, learner);
  WatchHome home{std::nullopt, true, dialing.wait};
  if (const auto id = dialer_.FindNode(learner)) {
    // One that is served stays where it is while its home is overloaded.
    const bool fresh = fresh_.contains(dialer_.At(*id).connection);
    if (fresh && !(served && table_[*id].state.overloaded)) home.backend = id;
  } else if (dialing.added) {
    home.dial = learner;
  }
  return home;
}

void WatchPlacement::Update(const Dialer::Entry& entry, WatchEvents& watches) {
  if (table_[entry.id].serves()) {
    if (fresh_.insert(entry.connection).second) watches.OnConnectionFresh(entry.connection);
  } else if (fresh_.erase(entry.connection) > 0) {
    watches.OnConnectionStale(entry.connection);
  }
}

bool WatchPlacement::UpdatePlace(const Discovery& discovery) {
  const replica::Registry& registry = discovery.registry();
  const replica::Registry::Node* const self = registry.Find(self_);
  if (self == nullptr) return false;
  if (discovery.many_proxies() || registry.partial()) {
    registry_version_ = 0;
    const std::size_t hashed = Crc32c(0, self->registration.name);
    return std::exchange(place_, hashed) != hashed;
  }
  if (std::exchange(registry_version_, registry.version()) == registry.version()) return false;
  std::size_t place = 0;
  for (const auto& [id, node] : registry.nodes()) {
    const replica::Registration& other = node.registration;
    if (other.role != NodeRole::kProxy || other.zone != self->registration.zone) continue;
    place += other.name < self->registration.name ? 1 : 0;
  }
  return std::exchange(place_, place) != place;
}

// Whether a voter serves watches although a new one would go to a learner.
bool WatchPlacement::Misplaced(const WatchEvents& watches) {
  const std::optional<BackendId> best = ChooseForWatch(table_, {});
  return best && !table_[*best].voter() && table_.First([&](const Backend& each) {
    return each.voter() && watches.HasWatches(dialer_.At(each.id).connection);
  });
}

void WatchPlacement::Tick(Time now, const Discovery& discovery, WatchEvents& watches) {
  const bool reordered = table_.TakeOrderChanged();
  const bool shifted = UpdatePlace(discovery);
  if (plan_.TakeWatchesMoved() || reordered || shifted ||
      (now >= review_at_ && Misplaced(watches))) {
    review_at_ = now + kReviewInterval;
    watches.OnWatchHomesMoved();
  }
  // Stale connections are reported again, because a fresher one may have appeared.
  for (const auto& [address, entry] : dialer_.entries()) {
    if (entry.connection == 0 || fresh_.contains(entry.connection)) continue;
    watches.OnConnectionStale(entry.connection);
  }
}

}  // namespace coppice::proxy
