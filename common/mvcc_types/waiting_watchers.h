#pragma once

#include <cstddef>
#include <vector>

#include "common/mvcc_types/watch_source.h"

namespace coppice::mvcc {

// WaitingWatchers keeps the watchers of a source that are behind and whose sinks are full. Nothing
// looks at them meanwhile, however many there are. Once a sink has room its watchers go on by
// turns, as the room may end before each of them has had some. Thread: the source's loop.
class WaitingWatchers {
 public:
  WaitingWatchers() = default;
  WaitingWatchers(const WaitingWatchers&) = delete;
  WaitingWatchers& operator=(const WaitingWatchers&) = delete;
  ~WaitingWatchers();

  void Add(Watcher& watcher);
  void Remove(Watcher& watcher);
  // The sink is writable again.
  void OnDrained(WatchSink& sink);
  // Takes out one whose sink is writable; null: there is none.
  Watcher* TakeReady();

  bool ready() const { return !ready_.empty(); }
  std::size_t size() const { return size_; }

 private:
  std::vector<WatchSink*>& ListOf(const WatchSink& sink);
  void List(WatchSink& sink, bool ready);
  void Unlist(WatchSink& sink);

  std::vector<WatchSink*> full_;   // those that have watchers here
  std::vector<WatchSink*> ready_;  // of them, those that have drained since
  std::size_t turn_ = 0;           // in ready_
  std::size_t size_ = 0;
};

}  // namespace coppice::mvcc
