#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "common/archive/target.h"
#include "common/base/backoff.h"
#include "common/base/metrics.h"
#include "common/base/rng.h"
#include "common/io/timer.h"
#include "common/process/runtime.h"

namespace coppice::learner {

// Uploader runs one job at a time against the archive's target, on a worker thread that nothing
// waits for. It repeats a job that fails, with growing pauses. Thread: the core loop's.
class Uploader {
 public:
  // A job may outlive the learner, so it owns all that it uses.
  using Job = std::function<Status(archive::Target& target)>;
  using Done = std::function<void(const Status& status)>;

  // `runtime` and `errors` outlive it.
  Uploader(process::Runtime& runtime, std::shared_ptr<archive::Target> target,
           metrics::Counter& errors, const std::string& thread_name = "upload");
  ~Uploader();
  Uploader(const Uploader&) = delete;
  Uploader& operator=(const Uploader&) = delete;

  // Calls `done` once the job has succeeded, or has failed with DataLoss. Not while busy.
  void Run(Job job, Done done) { Start(std::move(job), std::move(done), /*retries=*/true); }
  void RunOnce(Job job, Done done) { Start(std::move(job), std::move(done), /*retries=*/false); }
  // After the loops have stopped: runs `job` once the running one has ended, and blocks for at most
  // `wait`. With 0, it runs `job` on the caller's thread, because simulated workers need the loop.
  Status RunLast(Job job, Micros wait);
  // The job is not repeated, and its `done` is not called. It may still take effect.
  void Abandon();
  bool busy() const { return done_ != nullptr; }

 private:
  void Start(Job job, Done done, bool retries);
  void Try();
  void Finished(const Status& status);

  io::Loop& loop_;
  const std::shared_ptr<archive::Target> target_;
  metrics::Counter& errors_;
  Rng rng_;
  Job job_;
  Done done_;
  bool retries_ = false;
  bool running_ = false;    // the worker has a job
  bool abandoned_ = false;  // that one
  Backoff backoff_{100 * kMillisecond, 10 * kSecond};
  Time next_log_ = 0;
  io::Timer timer_{loop_};
  const std::unique_ptr<process::Host::Worker> worker_;
};

}  // namespace coppice::learner
