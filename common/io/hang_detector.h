#pragma once

#include <array>
#include <atomic>
#include <condition_variable>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>

#include "common/base/log.h"
#include "common/base/time.h"
#include "common/io/activity.h"
#include "common/io/hang_finder.h"

namespace coppice::io {

// HangDetector watches a process's event loops and worker threads with a HangFinder each. It tells
// the health checks about a hung thread. After a timeout, it logs the state of all threads and
// exits with status 70.
//
// The hung thread may hold any lock, so the detector's threads never allocate, and nobody allocates
// or logs while holding its mutex. The log may block too: one thread samples and exits, and another
// writes to the log. Thread: any.
class HangDetector {
 public:
  struct Options {
    Micros timeout = 0;              // 0: never exit
    std::string_view engine_prefix;  // of the names of the storage engine's threads; a literal
    LogSink log = nullptr;           // must not allocate
  };

  explicit HangDetector(Options options) : options_(options) {}
  ~HangDetector();
  HangDetector(const HangDetector&) = delete;
  HangDetector& operator=(const HangDetector&) = delete;

  // Watches whichever thread `watch` names, for as long as anybody else holds `watch`.
  void Watch(std::string name, ThreadKind kind, std::shared_ptr<const LoopWatch> watch);
  // Says in one line which thread is hung. Empty if none is.
  std::string hang() const;

 private:
  using Verdict = HangFinder::Verdict;
  using Line = std::array<char, 256>;  // ends with NUL
  struct Watched {
    std::string name;
    ThreadKind kind;
    std::shared_ptr<const LoopWatch> watch;
    HangFinder finder;
  };

  void RunSampler();
  bool EngineRan();
  bool SampleAll(bool engine_ran);
  void RunReporter();
  void LogThread(pid_t thread);
  static Line Describe(const Watched& watched);

  const Options options_;
  std::once_flag started_;
  std::thread sampler_;
  std::thread reporter_;
  Micros engine_cpu_ = 0;                            // the sampler's
  std::atomic<Verdict> verdict_{Verdict::kHealthy};  // written with the mutex held

  mutable std::mutex mutex_;  // protects all below
  std::condition_variable wake_sampler_;
  std::condition_variable wake_reporter_;
  bool end_ = false;
  bool reported_ = false;  // the state of a process that exits is logged
  Line hang_{};
  std::list<Watched> watched_;
};

}  // namespace coppice::io
