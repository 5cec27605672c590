#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "common/mvcc_types/key_range.h"
#include "common/mvcc_types/watch_memory.h"
#include "common/mvcc_types/watch_source.h"
#include "common/replica/watch/range_index.h"
#include "common/replica/watch/shared_events.h"
#include "common/replica/watch/watcher_set.h"

namespace coppice::replica {

struct WatchedRange;
struct WatchGroup;

// One watcher of a hub: 64 bytes, and 8 in its group's list.
struct HubWatcher final : Cursor {
  using Cursor::Cursor;
  bool refused = false;             // prepared, and could not open when it was tried
  std::uint8_t scans_left = 0;      // if behind: scans that it joins before its range is looked up
  bool unproven = false;            // its next revision is compacted, and it waits for a proof
  std::uint32_t scan_position = 0;  // in HistoryPlanner's list of those that scan
  WatchGroup* group = nullptr;
};

// Watchers that want the same thing.
struct WatchGroup {
  WatchedRange* entry = nullptr;
  WatchGroup* next = nullptr;  // of the same range
  mvcc::WatchFilters filters{};
  bool prev_kv = false;
  std::vector<HubWatcher*> live{};
  std::vector<HubWatcher*> behind{};
  std::uint32_t users = 0;        // its watchers in any state, and a lookup in flight
  bool newest_next = false;       // which cohort of `behind` the next lookup is for
  std::uint64_t lookup_turn = 0;  // its place in HistoryPlanner's queue; 0: none
  // Of the batch being matched: for those live, for those behind (WatchHub::Matching).
  std::array<SharedEvents::Ptr, 2> building{};

  // Nobody is in it and no batch has it in hand: it may go.
  bool idle() const { return users == 0 && building[0] == nullptr && building[1] == nullptr; }
};

// The groups of one range.
struct WatchedRange : RangeEntry {
  using RangeEntry::RangeEntry;
  WatchGroup* groups = nullptr;
};

// Finds the groups whose range holds a key. Owns ranges and groups.
class WatchIndex {
 public:
  // Is called when a range gets its first group or loses its last, but not by the destructor.
  using OnRange = std::function<void(const mvcc::KeyRange& range, bool added)>;

  explicit WatchIndex(OnRange on_range = {}, const mvcc::WatchMemory* memory = nullptr)
      : on_range_(std::move(on_range)), charge_(memory) {}
  WatchIndex(const WatchIndex&) = delete;
  WatchIndex& operator=(const WatchIndex&) = delete;
  ~WatchIndex();

  WatchGroup* FindOrAdd(const mvcc::KeyRange& range, mvcc::WatchFilters filters, bool prev_kv);
  // The group has no watchers any more.
  void Remove(WatchGroup* group);

  template <typename Visit>  // visit(WatchGroup&)
  void ForEachMatch(std::string_view key, Visit&& visit) const {
    ranges_.ForEachMatch(key, [&visit](RangeEntry& entry) { VisitGroups(entry, visit); });
  }
  template <typename Visit>
  void ForEachGroup(Visit&& visit) const {
    ranges_.ForEach([&visit](RangeEntry& entry) { VisitGroups(entry, visit); });
  }
  std::size_t ranges() const { return ranges_.size(); }

 private:
  template <typename Visit>
  static void VisitGroups(RangeEntry& entry, Visit& visit) {
    for (WatchGroup* group = static_cast<WatchedRange&>(entry).groups; group != nullptr;) {
      WatchGroup* const next = group->next;
      visit(*group);
      group = next;
    }
  }

  const OnRange on_range_;
  mvcc::WatchMemory::Charge charge_;  // of the ranges and groups
  RangeIndex ranges_;
};

}  // namespace coppice::replica
