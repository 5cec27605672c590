#pragma once

#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>

#include "common/base/metrics.h"
#include "common/base/status.h"
#include "common/base/thread.h"
#include "common/load/rate_limits.h"
#include "common/load/settings.h"
#include "common/process/flags/command_line.h"

// The file that --limits-file names (docs/reference/rate-limits.md).
namespace coppice::process {

// Parsing the flag reads the file into `settings.limits`.
void AddLimitsFlag(CommandLine& line, load::Settings& settings);

// LimitsReloader follows the file. Thread: any, but Poll on one at a time.
class LimitsReloader {
 public:
  explicit LimitsReloader(const load::Settings& settings);
  ~LimitsReloader();
  LimitsReloader(const LimitsReloader&) = delete;
  LimitsReloader& operator=(const LimitsReloader&) = delete;

  // Reads the file, and blocks. A change counts once two polls in a row have seen it, so that a
  // file that is being written does not lift the limits. An error is logged once.
  void Poll();
  bool failed() const { return failed_; }

  // Polls on a thread of its own, if there is a file. This must outlive the scrapes of `metrics`.
  void Start(metrics::Registry& metrics);

 private:
  const std::string path_;
  const std::shared_ptr<load::RateLimits> limits_;  // null without a file
  StatusOr<std::string> seen_;
  StatusOr<std::string> handled_;
  std::atomic<bool> failed_{false};
  std::mutex mutex_;  // protects stopping_
  std::condition_variable stop_;
  bool stopping_ = false;
  Thread thread_;
};

}  // namespace coppice::process
