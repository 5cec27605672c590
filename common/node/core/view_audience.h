#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace coppice::node {

// ViewAudience decides which I/O loops are woken when a view is published: those with watchers, and
// those whose reads are queued. Otherwise each write would wake every thread. The other loops load
// the latest view when they next have work. Pure. Thread: the core loop's.
class ViewAudience {
 public:
  explicit ViewAudience(int loops) : loops_(static_cast<std::size_t>(loops)) {}

  // These two return true if the loop has missed a view, and is to be told of it now.
  bool SetWatching(int loop, bool watching) {
    At(loop).watching = watching;
    return watching && std::exchange(At(loop).missed, false);
  }
  bool ReadsQueued(int loop) {
    ++At(loop).batches;
    return std::exchange(At(loop).missed, false);
  }
  void ReadsServed(int loop) { --At(loop).batches; }

  // A view was published. Returns whether the loop is to be told.
  bool Published(int loop) {
    Loop& state = At(loop);
    state.missed = !state.watching && state.batches == 0;
    return !state.missed;
  }
  bool watching(int loop) const { return loops_[static_cast<std::size_t>(loop)].watching; }

 private:
  struct Loop {
    int batches = 0;  // of reads that wait for a ReadIndex round
    bool watching = false;
    bool missed = false;
  };
  Loop& At(int loop) { return loops_[static_cast<std::size_t>(loop)]; }

  std::vector<Loop> loops_;
};

}  // namespace coppice::node
