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

std::uint64_t PerCore(std::uint64_t us, double cores) {
  return cores > 0 ? static_cast<std::uint64_t>(static_cast<double>(us) / cores) : 0;
}

std::uint64_t LongestCpuWait(const LoadCounters& from, const LoadCounters& to) {
  std::uint64_t longest = 0;
  for (std::size_t i = 0; i < to.cpu_wait_us.size(); ++i) {
    longest = std::max(longest, Increase(from.cpu_wait_us[i], to.cpu_wait_us[i]));
  }
  return longest;
}

// Divides the I/O loops' total busy time, less their work on the log, among as many of them as can
// run at once.
std::uint64_t ServingTime(const LoadCounters& from, const LoadCounters& to, std::uint64_t io_us) {
  if (to.core == LoopFigures()) {
    io_us -= std::min(io_us, kWorkPerApply * Increase(from.apply_us, to.apply_us));
  }
  return std::max(PerCore(io_us, static_cast<double>(to.io.size())), PerCore(io_us, to.cores));
}

}  // namespace

WriteStage BusiestWriteStage(const NodeLoad& load) {
  return std::ranges::max(kWriteStages, {},
                          [&load](WriteStage stage) { return (load.*stage.busy)(); });
}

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
  const std::uint64_t cpu_us = PerCore(Increase(from.cpu_us, to.cpu_us), to.cores);
  std::uint64_t io_us = 0;
  std::uint64_t busiest_us = cpu_us;
  for (std::size_t i = 0; i < to.io.size(); ++i) {
    const std::uint64_t busy_us = BusyTime(from.io[i], to.io[i]);
    io_us += busy_us;
    busiest_us = std::max(busiest_us, busy_us);
  }
  const std::uint64_t mean_us = std::max(PerCore(io_us, static_cast<double>(to.io.size())), cpu_us);
  NodeLoad load;
  load.set_mean(percent(mean_us));
  load.set_busiest(percent(busiest_us));
  load.set_core(percent(BusyTime(from.core, to.core)));
  load.set_apply(percent(Increase(from.apply_us, to.apply_us)));
  load.set_sync(percent(Increase(from.sync_us, to.sync_us)));
  load.set_entries(Increase(from.entries, to.entries));
  load.set_sync_us(Increase(from.sync_us, to.sync_us));
  load.set_syncs(Increase(from.syncs, to.syncs));
  load.set_reads(Increase(from.reads, to.reads));
  load.set_queued_reads(Increase(from.queued_reads, to.queued_reads));
  load.set_loops(to.io.size());
  load.set_cpu(percent(cpu_us));
  load.set_cpu_wait(percent(LongestCpuWait(from, to)));
  load.set_serving(percent(std::min(ServingTime(from, to, io_us), mean_us)));
  for (std::size_t i = 0; i < kWriteStages.size(); ++i) {
    const std::uint64_t worker = percent(Increase(from.worker_us[i], to.worker_us[i]));
    (load.*kWriteStages[i].set_busy)(std::max((load.*kWriteStages[i].busy)(), worker));
  }
  return load;
}

}  // namespace coppice::ui
