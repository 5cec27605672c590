#include "learner/archive/uploader.h"

#include <chrono>
#include <future>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::learner {
namespace {

constexpr Micros kUploadLogInterval = 60 * kSecond;

}  // namespace

Uploader::Uploader(process::Runtime& runtime, std::shared_ptr<archive::Target> target,
                   metrics::Counter& errors, const std::string& thread_name)
    : loop_(runtime.core()),
      target_(std::move(target)),
      errors_(errors),
      rng_(runtime.host().RandomId()),
      worker_(runtime.host().MakeWorker(loop_, thread_name, process::Host::Urgency::kNobodyWaits)) {
}

Uploader::~Uploader() {
  Abandon();
}

void Uploader::Start(Job job, Done done, bool retries) {
  COPPICE_CHECK(!busy());
  job_ = std::move(job);
  done_ = std::move(done);
  retries_ = retries;
  if (!running_) Try();
}

Status Uploader::RunLast(Job job, Micros wait) {
  if (wait == 0) return job(*target_);
  const auto result = std::make_shared<std::promise<Status>>();
  std::future<Status> ended = result->get_future();
  worker_->Run(
      [job = std::move(job), target = target_, result] { result->set_value(job(*target)); }, [] {});
  if (ended.wait_for(std::chrono::microseconds(wait)) == std::future_status::ready)
    return ended.get();
  return MakeStatus(StatusCode::kDeadlineExceeded, "the target is too slow");
}

void Uploader::Abandon() {
  timer_.Cancel();
  job_ = nullptr;
  done_ = nullptr;
  abandoned_ = running_;
}

void Uploader::Try() {
  running_ = true;
  const auto status = std::make_shared<Status>();
  worker_->Run([job = job_, target = target_, status] { *status = job(*target); },
               [this, status] { Finished(*status); });
}

void Uploader::Finished(const Status& status) {
  running_ = false;
  if (std::exchange(abandoned_, false)) {
    if (busy()) Try();
    return;
  }
  if (!status.ok()) errors_.Add();
  if (status.ok() || archive::IsDamage(status) || !retries_) {
    backoff_.Reset();
    job_ = nullptr;
    return std::exchange(done_, nullptr)(status);
  }
  if (loop_.now() >= next_log_) {
    next_log_ = loop_.now() + kUploadLogInterval;
    COPPICE_LOG(kWarn, "cannot write to the archive, and will retry: {}", MessageOf(status));
  }
  timer_.At(loop_.now() + backoff_.Next(rng_), [this] { Try(); });
}

}  // namespace coppice::learner
