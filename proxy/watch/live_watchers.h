#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "common/replica/watch/watcher_set.h"

namespace coppice::proxy {

class Subscription;

// One watcher of a proxy: 64 bytes, and 8 in its subscription's list.
struct MuxWatcher final : replica::Cursor {
  static constexpr std::size_t kVariants = 4;  // combinations of filters
  using Cursor::Cursor;
  std::size_t variant() const { return (filters.no_put ? 1U : 0U) | (filters.no_delete ? 2U : 0U); }

  mvcc::WatchFilters filters;
  bool remote = false;  // its sink is a RemoteSink
  bool grouped = false;
  Subscription* subscription = nullptr;
  // The compaction below which it asked to start, or 0. A change through that revision cancels it.
  Revision quiet_through = 0;
};

// RemoteLoop represents another loop at the mux. That loop keeps a copy of each group's members,
// and gives them the group's events. No method calls the mux. Thread: the mux's loop.
class RemoteLoop {
 public:
  virtual ~RemoteLoop() = default;
  virtual std::uint64_t NewGroup() = 0;
  virtual void OnJoined(const MuxWatcher& watcher, std::uint64_t group) = 0;
  virtual void OnLeft(const MuxWatcher& watcher) = 0;
  // Returns false, and takes nothing, if the loop has too many events that it has not yet seen.
  virtual bool OnGroupEvents(std::uint64_t group, const mvcc::EncodedEventsPtr& events) = 0;
};

struct RemoteSink : mvcc::WatchSink {
  explicit RemoteSink(RemoteLoop& the_loop) : loop(the_loop) {}
  RemoteLoop& loop;
};

// LiveWatchers lists a subscription's live watchers. Those of one remote loop with the same filters
// form a group, which costs the mux as much per event as one watcher (ADR 0048). They join it at
// their first event, so idle watchers have no groups. Pure. Thread: the mux's loop.
class LiveWatchers {
 public:
  using List = std::vector<MuxWatcher*>;

  void Add(MuxWatcher& watcher);
  void Remove(MuxWatcher& watcher);
  // Moves new remote watchers to their groups, and drops empty groups.
  void Regroup();

  // `visit` may remove watchers.
  template <typename Visit>
  void ForEachList(Visit visit) const {
    for (const List& list : ungrouped_) visit(list);
    for (const Group& group : groups_) visit(group.members);
  }
  // Returns any watcher with that variant of filters, or null.
  const MuxWatcher* Find(std::size_t variant) const;
  void Deliver(std::size_t variant, const mvcc::EncodedEventsPtr& events,
               replica::WatcherSet& watchers) const;

 private:
  struct Group {
    RemoteLoop* loop = nullptr;  // may be gone if there are no members
    std::size_t variant = 0;
    std::uint64_t number = 0;
    List members;
  };

  Group& GroupOf(const MuxWatcher& watcher);

  std::array<List, MuxWatcher::kVariants> ungrouped_;
  std::vector<Group> groups_;
  bool changed_ = false;  // Regroup has work
};

}  // namespace coppice::proxy
