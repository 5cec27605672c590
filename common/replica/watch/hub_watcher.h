#pragma once

#include <cstdint>
#include <vector>

#include "common/base/ids.h"
#include "common/mvcc/types/watch_source.h"
#include "common/replica/watch/watch_index.h"

namespace coppice::replica {

// One watcher of a hub: 56 bytes, and 8 in its group's list.
class HubWatcher final : public mvcc::Watcher {
 public:
  enum class State : std::uint8_t { kPrepared, kLive, kBehind, kWaiting };
  HubWatcher(WatchGroup* the_group, mvcc::WatchSink& the_sink)
      : Watcher(the_sink), group(the_group) {}

  State state = State::kPrepared;
  bool scanning = false;           // takes part in the read that is out
  bool refused = false;            // prepared, and could not open when it was tried
  std::uint8_t scans_left = 0;     // if behind: scans that it joins before its range is looked up
  std::uint32_t all_position = 0;  // in the list of those that are prepared, or that scan
  WatchGroup* const group;
  // kPrepared: the start asked for. kBehind, kWaiting (its sink is full): what it needs next.
  // kLive: it gets nothing below this; no longer touched once it has started, so that delivery
  // writes nothing here.
  Revision next = 0;
};

// Takes out list[at] by moving the last one there; returns whom it moved, or null.
inline HubWatcher* SwapRemove(std::vector<HubWatcher*>& list, std::uint32_t at) {
  HubWatcher* const last = list.back();
  list.pop_back();
  if (at == list.size()) return nullptr;
  list[at] = last;
  return last;
}

inline void AddAll(std::vector<HubWatcher*>& list, HubWatcher& watcher) {
  watcher.all_position = static_cast<std::uint32_t>(list.size());
  list.push_back(&watcher);
}

inline void RemoveAll(std::vector<HubWatcher*>& list, const HubWatcher& watcher) {
  HubWatcher* const moved = SwapRemove(list, watcher.all_position);
  if (moved != nullptr) moved->all_position = watcher.all_position;
}

inline void AddToGroup(std::vector<HubWatcher*>& list, HubWatcher& watcher) {
  watcher.position = static_cast<std::uint32_t>(list.size());
  list.push_back(&watcher);
}

inline void RemoveFromGroup(std::vector<HubWatcher*>& list, const HubWatcher& watcher) {
  HubWatcher* const moved = SwapRemove(list, watcher.position);
  if (moved != nullptr) moved->position = watcher.position;
}

}  // namespace coppice::replica
