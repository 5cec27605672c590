#include "common/ui/load_window.h"

#include <algorithm>
#include <utility>

namespace coppice::ui {
namespace {

std::uint64_t Increase(std::uint64_t from, std::uint64_t to) {
  return to - std::min(from, to);
}

// A loop that waits for a processor looks idle to itself, and one that waits for the disk looks
// idle to the kernel.
std::uint64_t BusyTime(const LoopFigures& from, const LoopFigures& to) {
  return std::max(Increase(from.awake_us, to.awake_us), Increase(from.runnable_us, to.runnable_us));
}

}  // namespace

void LoadWindow::Add(LoadCounters counters) {
  if (readings_.size() > kIntervals) readings_.pop_front();
  readings_.push_back(std::move(counters));
}

NodeLoad LoadWindow::Average(std::size_t intervals) const {
  if (readings_.empty()) return {};
  const LoadCounters& to = readings_.back();
  const LoadCounters& from =
      readings_[readings_.size() - std::min(readings_.size(), intervals + 1)];
  const auto elapsed = static_cast<std::uint64_t>(
      std::max(to.at - from.at, static_cast<Micros>(intervals) * kInterval));
  const auto percent = [elapsed](std::uint64_t us) {
    return (100 * std::min(us, elapsed) + elapsed / 2) / elapsed;
  };
  std::uint64_t mean_us = 0;
  std::uint64_t busiest_us = 0;
  for (std::size_t i = 0; i < to.io.size(); ++i) {
    const std::uint64_t busy_us = BusyTime(from.io[i], to.io[i]);
    mean_us += busy_us / to.io.size();
    busiest_us = std::max(busiest_us, busy_us);
  }
  return {.mean = percent(std::max(mean_us, Increase(from.cpu_us, to.cpu_us))),
          .busiest = percent(busiest_us),
          .core = percent(BusyTime(from.core, to.core)),
          .apply = percent(Increase(from.apply_us, to.apply_us)),
          .sync = percent(Increase(from.sync_us, to.sync_us)),
          .entries = Increase(from.entries, to.entries),
          .sync_us = Increase(from.sync_us, to.sync_us),
          .syncs = Increase(from.syncs, to.syncs),
          .reads = Increase(from.reads, to.reads),
          .queued_reads = Increase(from.queued_reads, to.queued_reads)};
}

}  // namespace coppice::ui
