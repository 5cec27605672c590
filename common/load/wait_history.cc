#include "common/load/wait_history.h"

#include <algorithm>
#include <iterator>

namespace coppice::load {
namespace {

constexpr Micros kMergedGapMax = 2 * kMillisecond;  // reports have whole milliseconds
constexpr Micros kOverdueAfter = 250 * kMillisecond;
// An unused backend reports less often, so a request may see the end of a gap that is no fault.
constexpr Micros kGapOverlapMin = 200 * kMillisecond;

}  // namespace

void AddDelay(Delays& delays, const Delay& delay) {
  if (delay.time < kMillisecond) return;
  for (Delay& each : delays) {
    if (each.stage != delay.stage || each.node != delay.node) continue;
    each.time += delay.time;
    return;
  }
  delays.push_back(delay);
}

void WaitHistory::Add(Wait wait) {
  std::deque<Wait>& waits = paths_[static_cast<std::size_t>(wait.path)];
  if (!waits.empty()) {
    Wait& last = waits.back();
    last.open = false;
    if (wait.stage == last.stage && wait.began <= last.ended + kMergedGapMax) {
      last.ended = std::max(last.ended, wait.ended);
      last.open = wait.open;
      return;
    }
    wait.began = std::max(wait.began, last.ended);
  }
  if (wait.ended <= wait.began) return;
  if (waits.size() == kKeptPerPath) waits.pop_front();
  waits.push_back(wait);
}

void WaitHistory::Explain(WaitPath path, NodeId node, Time from, Time to, Micros& left,
                          Delays& out) const {
  const std::deque<Wait>& waits = paths_[static_cast<std::size_t>(path)];
  const auto end_of = [](const Wait& wait) { return wait.ended + (wait.open ? kOpenFor : 0); };
  auto it = std::partition_point(waits.begin(), waits.end(),
                                 [&](const Wait& wait) { return end_of(wait) <= from; });
  for (; it != waits.end() && it->began < to; ++it) {
    const Micros time = std::min(std::min(end_of(*it), to) - std::max(it->began, from), left);
    AddDelay(out, {it->stage, node, time});
    left -= time;
  }
}

std::vector<Wait> WaitHistory::Recent(Time since, std::size_t per_path) const {
  std::vector<Wait> recent;
  for (const std::deque<Wait>& waits : paths_) {
    const auto count = static_cast<std::ptrdiff_t>(std::min(waits.size(), per_path));
    std::copy_if(waits.end() - count, waits.end(), std::back_inserter(recent),
                 [since](const Wait& wait) { return wait.ended > since; });
  }
  return recent;
}

void Gaps::Seen(Time at) {
  if (at - seen_at_ >= kOverdueAfter) history_.Add({stage_, WaitPath::kAll, seen_at_, at});
  seen_at_ = at;
}

void Gaps::Explain(NodeId node, Time from, Time to, Micros& left, Delays& out) const {
  Delays past;
  Micros rest = to - from;
  history_.Explain(WaitPath::kAll, node, from, to, rest, past);
  Micros time = to - from - rest;
  if (time < kGapOverlapMin) time = 0;
  if (to - seen_at_ >= kOverdueAfter) time += to - std::max(from, seen_at_);
  const Micros explained = to - from - left;  // by causes that also produce gaps
  time -= explained;
  if (time < (explained > 0 ? kGapOverlapMin : Wait::kMin)) return;
  AddDelay(out, {stage_, node, time});
  left -= time;
}

}  // namespace coppice::load
