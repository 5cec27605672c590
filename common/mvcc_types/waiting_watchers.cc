#include "common/mvcc_types/waiting_watchers.h"

#include "common/base/check.h"

namespace coppice::mvcc {

WaitingWatchers::~WaitingWatchers() {
  COPPICE_CHECK(size_ == 0, "a sink closes its watchers before it ends, and before their source");
}

void WaitingWatchers::Add(Watcher& watcher) {
  WatchSink::Waiting& waiting = watcher.sink->waiting;
  if (waiting.watchers.empty()) List(*watcher.sink, /*ready=*/false);
  watcher.position = static_cast<std::uint32_t>(waiting.watchers.size());
  waiting.watchers.push_back(&watcher);
  ++size_;
}

void WaitingWatchers::Remove(Watcher& watcher) {
  std::vector<Watcher*>& list = watcher.sink->waiting.watchers;
  COPPICE_DCHECK(list[watcher.position] == &watcher);
  list[watcher.position] = list.back();
  list[watcher.position]->position = watcher.position;
  list.pop_back();
  --size_;
  if (!list.empty()) return;
  list.shrink_to_fit();
  Unlist(*watcher.sink);
}

void WaitingWatchers::OnDrained(WatchSink& sink) {
  if (sink.waiting.watchers.empty() || sink.waiting.ready) return;
  Unlist(sink);
  List(sink, /*ready=*/true);
}

Watcher* WaitingWatchers::TakeReady() {
  while (!ready_.empty()) {
    turn_ = turn_ + 1 < ready_.size() ? turn_ + 1 : 0;
    WatchSink& sink = *ready_[turn_];
    if (!sink.writable) {
      Unlist(sink);
      List(sink, /*ready=*/false);
      continue;
    }
    // In turn as well: one that waits again comes in at the end.
    WatchSink::Waiting& waiting = sink.waiting;
    waiting.turn = waiting.turn + 1 < waiting.watchers.size() ? waiting.turn + 1 : 0;
    Watcher* const watcher = waiting.watchers[waiting.turn];
    Remove(*watcher);
    return watcher;
  }
  return nullptr;
}

std::vector<WatchSink*>& WaitingWatchers::ListOf(const WatchSink& sink) {
  return sink.waiting.ready ? ready_ : full_;
}

void WaitingWatchers::List(WatchSink& sink, bool ready) {
  sink.waiting.ready = ready;
  std::vector<WatchSink*>& list = ListOf(sink);
  sink.waiting.position = static_cast<std::uint32_t>(list.size());
  list.push_back(&sink);
}

void WaitingWatchers::Unlist(WatchSink& sink) {
  std::vector<WatchSink*>& list = ListOf(sink);
  const std::uint32_t position = sink.waiting.position;
  list[position] = list.back();
  list[position]->waiting.position = position;
  list.pop_back();
}

}  // namespace coppice::mvcc
