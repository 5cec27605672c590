#pragma once

#include <array>
#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "common/base/time.h"
#include "common/io/activity.h"

namespace coppice::io {

enum class Stall : std::uint8_t { kNone, kBusy, kBlocked };

// StallFinder tells from looks at an event loop, taken every kInterval, which turns take too long:
// those that use kStall of CPU time (kBusy), or wait so long in a call that blocks (kBlocked). Time
// in which the machine ran other processes, or had stopped this one, counts for neither. Time is
// counted from the first look on, so that a turn of up to kStall + 2 * kInterval may be missed.
class StallFinder {
 public:
  static constexpr Micros kInterval = 20 * kMillisecond;
  static constexpr Micros kStall = 100 * kMillisecond;

  // `turn`: LoopWatch::turn; `cpu`: what the loop's thread has used so far; `waits`: whether the
  // thread sleeps, asked only where it matters. Finds each turn once.
  Stall Look(std::uint64_t turn, Micros cpu, const std::function<bool()>& waits);

 private:
  std::uint64_t turn_ = 0;
  Micros cpu_ = 0;
  Micros busy_ = 0;  // in this turn
  Micros blocked_ = 0;
  bool found_ = false;
};

// Watchdog logs and counts the turns of a process's event loops that take too long, with what the
// loop was doing. It has a thread of its own, so that a loop which hangs is reported too.
// It allocates and logs, so it may hang with that loop; HangDetector does not. Thread: any.
class Watchdog {
 public:
  Watchdog() = default;
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

  // Starts with the first one.
  void Watch(std::string name, std::weak_ptr<const LoopWatch> loop);
  std::uint64_t found(Stall kind) const { return found_[static_cast<std::size_t>(kind)].load(); }

 private:
  struct Watched {
    std::string name;
    std::weak_ptr<const LoopWatch> loop;
    StallFinder finder;
  };
  void Run();
  void Look(Watched& watched);

  std::array<std::atomic<std::uint64_t>, 3> found_{};
  std::mutex mutex_;  // protects all below
  std::condition_variable ended_;
  bool end_ = false;
  std::vector<Watched> loops_;
  std::thread thread_;
};

}  // namespace coppice::io
