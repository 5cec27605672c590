#include "common/node/requests/side_work.h"

#include <algorithm>

namespace coppice::node {
namespace {

// Handing work to another thread and back costs some 10 us: small jobs go together.
constexpr std::int64_t kStepsTogether = 20'000;
constexpr std::size_t kJobsTogether = 64;
constexpr Micros kWatchInterval = 10 * kMillisecond;

}  // namespace

SideWork::SideWork(io::Loop& loop, std::unique_ptr<process::Host::Worker> worker)
    : loop_(loop), worker_(std::move(worker)) {}

SideWork::~SideWork() {
  for (const auto& job : *jobs_) job->Cancel();
  worker_ = nullptr;
  // What the worker was given may live on for as long as its loop.
  jobs_->clear();
}

void SideWork::Add(std::unique_ptr<SideJob> job, const io::Origin& client, std::int64_t steps) {
  steps = std::max<std::int64_t>(steps, 1);
  turns_.Push(++last_id_, {{std::move(job), steps}, io::FlowOf(client)}, steps);
  if (!working_) Next();
}

void SideWork::CountBusyTime() {
  const Time before = std::exchange(counted_at_, loop_.now());
  if (working_) busy_time_ += counted_at_ - before;
}

Micros SideWork::TakeBusyTime() {
  CountBusyTime();
  return std::exchange(busy_time_, 0);
}

void SideWork::Next() {
  CountBusyTime();
  std::int64_t together = 0;
  while (!turns_.empty() && together < kStepsTogether && jobs_->size() < kJobsTogether) {
    auto [job, steps] = turns_.Pop();
    if (!job->IsAwaited()) continue;
    job->Begin();
    jobs_->push_back(std::move(job));
    together += steps;
  }
  working_ = !jobs_->empty();
  if (!working_) return;
  worker_->Run(
      [jobs = jobs_] {
        for (const auto& job : *jobs) job->Work();
      },
      [this] { Ended(); });
  Watch();
}

void SideWork::Ended() {
  const Jobs done = std::exchange(*jobs_, {});
  Next();
  for (const auto& job : done) job->Done();
}

void SideWork::Watch() {
  if (timer_.pending()) return;
  timer_.At(loop_.now() + kWatchInterval, [this] {
    for (const auto& job : *jobs_) {
      if (!job->IsAwaited()) job->Cancel();
    }
    if (working_) Watch();
  });
}

}  // namespace coppice::node
