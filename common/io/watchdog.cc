#include "common/io/watchdog.h"

#include <fmt/format.h>

#include <chrono>
#include <optional>
#include <utility>

#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/io/threads.h"

namespace coppice::io {
namespace {

bool Sleeps(pid_t thread) {
  const char state = ThreadStat(thread).state();
  return state == 'S' || state == 'D';
}

std::string Describe(const Activity& activity) {
  if (*activity.what == '\0') return "a turn";
  std::string text = fmt::format("{} of {} bytes", activity.what, activity.bytes);
  if (activity.origin.low != 0) text += " from " + activity.origin.ToString();
  return text;
}

}  // namespace

Stall StallFinder::Look(std::uint64_t turn, Micros cpu, const std::function<bool()>& waits) {
  const Micros used = cpu - std::exchange(cpu_, cpu);
  if (turn != turn_ || turn % 2 == 0) {
    turn_ = turn;
    busy_ = blocked_ = 0;
    found_ = false;
    return Stall::kNone;
  }
  if (found_) return Stall::kNone;
  busy_ += used;
  if (used < kInterval / 2 && waits()) blocked_ += kInterval;
  const Stall stall = busy_ >= kStall      ? Stall::kBusy
                      : blocked_ >= kStall ? Stall::kBlocked
                                           : Stall::kNone;
  found_ = stall != Stall::kNone;
  return stall;
}

Watchdog::~Watchdog() {
  {
    const std::lock_guard lock(mutex_);
    end_ = true;
  }
  ended_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void Watchdog::Watch(std::string name, std::weak_ptr<const LoopWatch> loop) {
  const std::lock_guard lock(mutex_);
  loops_.push_back({std::move(name), std::move(loop), {}});
  if (!thread_.joinable()) thread_ = StartThreadOrExit([this] { Run(); });
}

void Watchdog::Run() {
  std::unique_lock lock(mutex_);
  while (!ended_.wait_for(lock, std::chrono::microseconds(StallFinder::kInterval),
                          [this] { return end_; })) {
    std::erase_if(loops_, [](const Watched& watched) { return watched.loop.expired(); });
    for (Watched& watched : loops_) Look(watched);
  }
}

void Watchdog::Look(Watched& watched) {
  const std::shared_ptr<const LoopWatch> loop = watched.loop.lock();
  if (loop == nullptr || loop->turn() % 2 == 0) return;  // between two turns
  const pid_t thread = loop->thread();
  const std::optional<Micros> cpu = CpuOfThread(thread);
  if (!cpu) return;
  const Stall stall = watched.finder.Look(loop->turn(), *cpu, [thread] { return Sleeps(thread); });
  if (stall == Stall::kNone) return;
  ++found_[static_cast<std::size_t>(stall)];
  COPPICE_LOG(kWarn, "loop {} has {} for {} ms, with {}: its other requests are delayed",
              watched.name, stall == Stall::kBusy ? "been busy" : "been blocked in a system call",
              StallFinder::kStall / kMillisecond, Describe(loop->activity()));
}

}  // namespace coppice::io
