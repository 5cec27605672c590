#include "proxy/pool/watch_placement.h"

namespace coppice::proxy {

WatchHome WatchPlacement::Find(Time now, std::uint64_t range, std::optional<BackendId> avoid,
                               bool served) {
  if (plan_.all()) return {};
  const NodeId except = avoid ? dialer_.At(*avoid).node : NodeId();
  const auto choice = plan_.ChooseForWatch(now, range, except, served);
  if (choice.learner == NodeId()) return {};
  WatchHome home{std::nullopt, true, choice.wait};
  if (const auto id = dialer_.FindNode(choice.learner)) {
    // One that is served stays where it is while its home is overloaded.
    const bool fresh = fresh_.contains(dialer_.At(*id).connection);
    if (fresh && !(served && router_.StateOf(*id)->overloaded)) home.backend = id;
  } else if (choice.added) {
    home.dial = choice.learner;
  }
  return home;
}

void WatchPlacement::Update(const Dialer::Entry& entry, WatchEvents& watches) {
  if (router_.Serves(entry.id)) {
    if (fresh_.insert(entry.connection).second) watches.OnConnectionFresh(entry.connection);
  } else if (fresh_.erase(entry.connection) > 0) {
    watches.OnConnectionStale(entry.connection);
  }
}

void WatchPlacement::Tick(WatchEvents& watches) {
  const bool reordered = router_.TakeOrderChanged();
  if (plan_.TakeWatchesMoved() || reordered) watches.OnWatchHomesMoved();
  // Stale connections are reported again, because a fresher one may have appeared.
  for (const auto& [address, entry] : dialer_.entries()) {
    if (entry.connection == 0 || fresh_.contains(entry.connection)) continue;
    watches.OnConnectionStale(entry.connection);
  }
}

}  // namespace coppice::proxy
