#pragma once

#include <array>
#include <cstddef>
#include <deque>
#include <vector>

#include "common/base/ids.h"
#include "common/base/wait.h"

namespace coppice::load {

// Delay is a part of one request's time.
struct Delay {
  WaitStage stage = WaitStage::kNone;
  NodeId node;  // 0: the one that logs it
  Micros time = 0;
  bool operator==(const Delay&) const = default;
};
using Delays = std::vector<Delay>;

// Keeps one entry for each stage and node, and drops times under a millisecond.
void AddDelay(Delays& delays, const Delay& delay);

// WaitHistory remembers one node's last waits, to explain requests that were there at the time.
// Pure. Thread: the owner's.
class WaitHistory {
 public:
  static constexpr std::size_t kKeptPerPath = 128;
  // An open wait is assumed to go on until the node's next report is overdue.
  static constexpr Micros kOpenFor = 150 * kMillisecond;

  // Each path's waits come in order. What overlaps an earlier one is ignored, so they may repeat.
  void Add(Wait wait);
  // Adds the waits of exactly that path between `from` and `to`, up to `left`, which it reduces.
  void Explain(WaitPath path, NodeId node, Time from, Time to, Micros& left, Delays& out) const;
  // Returns up to `per_path` of each path's last waits that ended after `since`.
  std::vector<Wait> Recent(Time since, std::size_t per_path) const;

 private:
  std::array<std::deque<Wait>, kWaitPaths> paths_;
};

// Gaps records when something that should happen every 100 ms was overdue, such as a backend's
// report or an event loop's timer. Pure. Thread: the owner's.
class Gaps {
 public:
  explicit Gaps(WaitStage stage) : stage_(stage) {}

  void Seen(Time at);
  Time seen_at() const { return seen_at_; }  // kNever before the first
  // As WaitHistory::Explain. It includes a gap that has not ended by `to`. The time that `left`
  // already lacks is taken to overlap the gaps, and is deducted from them.
  void Explain(NodeId node, Time from, Time to, Micros& left, Delays& out) const;

 private:
  WaitStage stage_;
  Time seen_at_ = kNever;
  WaitHistory history_;
};

}  // namespace coppice::load
