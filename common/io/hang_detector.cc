#include "common/io/hang_detector.h"

#include <fmt/format.h>
#include <sys/prctl.h>
#include <sysexits.h>
#include <unistd.h>

#include <chrono>
#include <optional>
#include <utility>

#include "common/base/thread.h"
#include "common/io/threads.h"

namespace coppice::io {
namespace {

constexpr std::chrono::seconds kHangReportTime{2};

template <typename... Args>
std::array<char, 256> FixedLine(fmt::format_string<Args...> format, Args&&... args) {
  std::array<char, 256> line{};
  fmt::format_to_n(line.data(), line.size() - 1, format, std::forward<Args>(args)...);
  return line;
}

}  // namespace

HangDetector::~HangDetector() {
  {
    const std::lock_guard lock(mutex_);
    end_ = true;
  }
  wake_sampler_.notify_one();
  wake_reporter_.notify_one();
  if (sampler_.joinable()) sampler_.join();
  if (reporter_.joinable()) reporter_.join();
}

void HangDetector::Watch(std::string name, ThreadKind kind,
                         std::shared_ptr<const LoopWatch> watch) {
  std::call_once(started_, [this] {
    sampler_ = StartThreadOrExit([this] { RunSampler(); });
    reporter_ = StartThreadOrExit([this] { RunReporter(); });
  });
  // List nodes are allocated before the mutex is taken, and freed after it is released.
  std::list<Watched> added;
  std::list<Watched> gone;
  added.push_back({std::move(name), kind, std::move(watch), HangFinder(kind, options_.timeout)});
  const std::lock_guard lock(mutex_);
  for (auto next = watched_.begin(); next != watched_.end();) {
    const auto each = next++;
    if (each->watch.use_count() == 1) gone.splice(gone.end(), watched_, each);
  }
  watched_.splice(watched_.end(), added);
}

std::string HangDetector::hang() const {
  if (verdict_.load() == Verdict::kHealthy) return {};
  std::unique_lock lock(mutex_);
  const Line line = hang_;
  lock.unlock();
  return line.data();
}

void HangDetector::RunSampler() {
  prctl(PR_SET_NAME, "hang-detector");
  bool needs_engine = false;
  std::unique_lock lock(mutex_);
  while (!wake_sampler_.wait_for(lock, std::chrono::microseconds(HangFinder::kInterval),
                                 [this] { return end_; })) {
    lock.unlock();
    const bool engine_ran = needs_engine && EngineRan();
    lock.lock();
    needs_engine = SampleAll(engine_ran);
    if (verdict_.load() != Verdict::kFatal) continue;
    wake_sampler_.wait_for(lock, kHangReportTime, [this] { return reported_; });
    _exit(EX_SOFTWARE);
  }
}

// If that cannot be told, the engine is assumed to have run.
bool HangDetector::EngineRan() {
  Micros cpu = 0;
  const bool listed = ForEachThread([&](pid_t thread) {
    if (!ThreadStat(thread).name().starts_with(options_.engine_prefix)) return;
    cpu += CpuOfThread(thread).value_or(0);
  });
  return std::exchange(engine_cpu_, cpu) != cpu || !listed;
}

// Called with the mutex held. Returns whether the next samples need to know if the engine ran.
bool HangDetector::SampleAll(bool engine_ran) {
  bool needs_engine = false;
  std::pair<Verdict, Micros> worst(Verdict::kHealthy, 0);
  hang_ = {};
  for (Watched& each : watched_) {
    const std::optional<Micros> cpu = CpuOfThread(each.watch->thread());
    if (!cpu) continue;
    const Verdict verdict = each.finder.Step({each.watch->turn(), *cpu, engine_ran});
    needs_engine = needs_engine || each.finder.needs_engine();
    const std::pair found(verdict, each.finder.stalled());
    if (verdict == Verdict::kHealthy || found <= worst) continue;
    worst = found;
    hang_ = Describe(each);
  }
  if (verdict_.exchange(worst.first) != worst.first) wake_reporter_.notify_one();
  return needs_engine;
}

HangDetector::Line HangDetector::Describe(const Watched& watched) {
  const bool in_turn = watched.watch->turn() % 2 != 0;
  const std::string_view what = in_turn ? watched.watch->activity().what : "";
  return FixedLine("{} {} has made no progress for {} s{}{}",
                   watched.kind == ThreadKind::kLoop ? "loop" : "worker thread", watched.name,
                   watched.finder.stalled() / kSecond,
                   what.empty() ? "" : ", last activity: ", what);
}

void HangDetector::RunReporter() {
  prctl(PR_SET_NAME, "hang-reporter");
  Verdict logged = Verdict::kHealthy;
  while (logged != Verdict::kFatal) {
    std::unique_lock lock(mutex_);
    wake_reporter_.wait(lock, [&] { return end_ || verdict_.load() != logged; });
    if (end_) return;
    logged = verdict_.load();
    const Line hang = hang_;
    lock.unlock();
    if (logged == Verdict::kHealthy) {
      options_.log(LogLevel::kInfo, "all threads make progress again");
    } else if (logged == Verdict::kUnhealthy) {
      options_.log(LogLevel::kWarn, FixedLine("health checks fail: {}", hang.data()).data());
    } else {
      options_.log(LogLevel::kError,
                   FixedLine("this process is hung and exits: {}", hang.data()).data());
    }
  }
  ForEachThread([this](pid_t thread) { LogThread(thread); });
  const std::lock_guard lock(mutex_);
  reported_ = true;
  wake_sampler_.notify_one();
}

void HangDetector::LogThread(pid_t thread) {
  Line progress{};
  {
    const std::lock_guard lock(mutex_);
    for (const Watched& each : watched_) {
      if (each.watch->thread() != thread || each.finder.stalled() <= kSecond) continue;
      progress = FixedLine("; {}", Describe(each).data());
    }
  }
  const ThreadStat stat(thread);
  const ThreadFile wait(thread, "wchan");
  const Line line = FixedLine("thread {} ({}): state {}, wchan {}, {} ms of CPU time{}", thread,
                              stat.name(), stat.state(), wait.text(),
                              CpuOfThread(thread).value_or(0) / kMillisecond, progress.data());
  options_.log(LogLevel::kError, line.data());
}

}  // namespace coppice::io
