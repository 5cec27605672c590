#pragma once

#include <bitset>
#include <cstddef>
#include <utility>
#include <vector>

namespace coppice::node {

// ViewAudience decides which I/O loops are woken when a view is published: those whose watchers it
// may concern, and those whose reads are queued. Otherwise each write would wake every thread. The
// other loops load the latest view when they next have work. Pure. Thread: the core loop's.
class ViewAudience {
 public:
  using Loops = std::bitset<64>;

  explicit ViewAudience(int loops) : loops_(static_cast<std::size_t>(loops)) {}

  // These two return true if the loop has missed a view, and is to be told of it now.
  bool SetWatching(int loop, bool watching) {
    watching_[static_cast<std::size_t>(loop)] = watching;
    return watching && std::exchange(At(loop).missed, false);
  }
  bool ReadsQueued(int loop) {
    ++At(loop).batches;
    return std::exchange(At(loop).missed, false);
  }
  void ReadsServed(int loop) { --At(loop).batches; }

  // A view was published, which the watchers of `concerned` need. Returns the loops to be told.
  std::vector<int> Published(Loops concerned) {
    std::vector<int> told;
    for (std::size_t loop = 0; loop < loops_.size(); ++loop) {
      loops_[loop].missed = !concerned[loop] && loops_[loop].batches == 0;
      if (!loops_[loop].missed) told.push_back(static_cast<int>(loop));
    }
    return told;
  }
  Loops watching() const { return watching_; }

 private:
  struct Loop {
    int batches = 0;  // of reads that wait for a ReadIndex round
    bool missed = false;
  };
  Loop& At(int loop) { return loops_[static_cast<std::size_t>(loop)]; }

  std::vector<Loop> loops_;
  Loops watching_;
};

}  // namespace coppice::node
