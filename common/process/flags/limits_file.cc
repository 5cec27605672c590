#include "common/process/flags/limits_file.h"

#include <sys/stat.h>

#include <chrono>
#include <utility>

#include "common/base/log.h"
#include "common/io/settings_file.h"
#include "common/process/flags/limits_parser.h"

namespace coppice::process {
namespace {

constexpr off_t kLimitsFileBytesMax = 1 << 20;
constexpr std::chrono::milliseconds kLimitsPollInterval{500};

// A pipe could not be read again, and might block forever.
StatusOr<std::string> ReadLimitsText(const std::string& path) {
  struct stat info {};
  if (stat(path.c_str(), &info) == 0) {
    if (!S_ISREG(info.st_mode)) return absl::InvalidArgumentError(path + " is not a regular file");
    if (info.st_size > kLimitsFileBytesMax)
      return absl::InvalidArgumentError(path + " is larger than 1 MiB");
  }
  return io::ReadTextFile(path);
}

// Returns the number of limits.
StatusOr<std::size_t> ApplyLimitsText(const std::string& path, const StatusOr<std::string>& text,
                                      load::RateLimits& limits) {
  if (!text.ok()) return text.status();
  const auto parsed = ParseLimits(*text);
  if (!parsed.ok()) return Annotate(parsed.status(), path);
  limits.Set(*parsed);
  return parsed->size();
}

}  // namespace

void AddLimitsFlag(CommandLine& line, load::Settings& settings) {
  line.ParsedText(
      "--limits-file", "FILE", "Rate limits by user or client network; reloaded when it changes",
      [&settings](const std::string& path) -> std::string {
        settings.limits_file = path;
        settings.limits = path.empty() ? nullptr : std::make_shared<load::RateLimits>();
        if (path.empty()) return {};
        const auto applied = ApplyLimitsText(path, ReadLimitsText(path), *settings.limits);
        return std::string(MessageOf(applied.status()));
      },
      "");
}

LimitsReloader::LimitsReloader(const load::Settings& settings)
    : path_(settings.limits_file), limits_(settings.limits) {}

LimitsReloader::~LimitsReloader() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  stop_.notify_one();
  thread_.Join();
}

void LimitsReloader::Poll() {
  const StatusOr<std::string> previous = std::exchange(seen_, ReadLimitsText(path_));
  if (seen_ != previous || seen_ == handled_) return;
  handled_ = seen_;
  const StatusOr<std::size_t> count = ApplyLimitsText(path_, seen_, *limits_);
  if (count.ok()) {
    COPPICE_LOG(kInfo, "rate limits in force from {}: {}", path_, *count);
  } else {
    COPPICE_LOG(kError, "keeping the previous rate limits: {}", MessageOf(count.status()));
  }
  failed_ = !count.ok();
}

void LimitsReloader::Start(metrics::Registry& metrics) {
  metrics.AddCounterFunction(
      "coppice_rate_limit_delayed_total", "Requests that a rate limit delayed", "",
      [this] { return limits_ == nullptr ? 0 : static_cast<double>(limits_->delayed()); });
  metrics.AddCounterFunction(
      "coppice_rate_limit_refused_total", "Requests that a rate limit refused", "",
      [this] { return limits_ == nullptr ? 0 : static_cast<double>(limits_->refused()); });
  metrics.AddGauge("coppice_rate_limit_reload_failed",
                   "1 if the limits file is unusable, and the previous limits apply", "",
                   [this] { return failed() ? 1.0 : 0.0; });
  if (limits_ == nullptr) return;
  thread_ = Thread([this] {
    std::unique_lock lock(mutex_);
    while (!stop_.wait_for(lock, kLimitsPollInterval, [this] { return stopping_; })) Poll();
  });
}

}  // namespace coppice::process
