#include "proxy/watch/live_watchers.h"

#include <utility>

namespace coppice::proxy {

void LiveWatchers::Add(MuxWatcher& watcher) {
  replica::AddToList(ungrouped_[watcher.variant()], watcher);
  changed_ = changed_ || watcher.remote;
}

void LiveWatchers::Remove(MuxWatcher& watcher) {
  if (!std::exchange(watcher.grouped, false)) {
    return replica::RemoveFromList(ungrouped_[watcher.variant()], watcher);
  }
  Group& group = GroupOf(watcher);
  replica::RemoveFromList(group.members, watcher);
  group.loop->OnLeft(watcher);
  changed_ = changed_ || group.members.empty();
}

void LiveWatchers::Regroup() {
  if (!std::exchange(changed_, false)) return;
  std::erase_if(groups_, [](const Group& group) { return group.members.empty(); });
  for (List& list : ungrouped_) {
    for (MuxWatcher* watcher : std::exchange(list, {})) {
      if (!watcher->remote) {
        replica::AddToList(list, *watcher);
        continue;
      }
      Group& group = GroupOf(*watcher);
      replica::AddToList(group.members, *watcher);
      watcher->grouped = true;
      group.loop->OnJoined(*watcher, group.number);
    }
  }
}

LiveWatchers::Group& LiveWatchers::GroupOf(const MuxWatcher& watcher) {
  RemoteLoop& loop = static_cast<RemoteSink*>(watcher.sink)->loop;
  for (Group& group : groups_) {
    if (group.loop == &loop && group.variant == watcher.variant()) return group;
  }
  return groups_.emplace_back(Group{&loop, watcher.variant(), loop.NewGroup(), {}});
}

const MuxWatcher* LiveWatchers::Find(std::size_t variant) const {
  if (!ungrouped_[variant].empty()) return ungrouped_[variant].front();
  for (const Group& group : groups_) {
    if (group.variant == variant && !group.members.empty()) return group.members.front();
  }
  return nullptr;
}

void LiveWatchers::Deliver(std::size_t variant, const mvcc::EncodedEventsPtr& events,
                           replica::WatcherSet& watchers) const {
  for (const Group& group : groups_) {
    if (group.variant != variant || group.members.empty()) continue;
    // At a loop that lags, each sink's own credit decides which watchers fall behind.
    if (!group.loop->OnGroupEvents(group.number, events)) watchers.Deliver(group.members, events);
  }
  watchers.Deliver(ungrouped_[variant], events);
}

}  // namespace coppice::proxy
