#include "common/node/requests/side_work.h"

#include <algorithm>

namespace coppice::node {
namespace {

// Handing work to another thread and back costs some 10 us: small jobs go together.
constexpr std::int64_t kStepsTogether = 20'000;
constexpr std::size_t kJobsTogether = 64;
constexpr Micros kWatchInterval = 10 * kMillisecond;

}  // namespace

void SideTurns::Add(std::unique_ptr<SideJob> job, const io::Origin& client, std::int64_t steps) {
  steps = std::max<std::int64_t>(steps, 1);
  waiting_.emplace(std::pair(order_.Place(client, steps), ++count_),
                   Waiting{steps, std::move(job)});
}

std::unique_ptr<SideJob> SideTurns::Take(std::int64_t& steps) {
  if (waiting_.empty()) return nullptr;
  const auto first = waiting_.begin();
  order_.Took(first->first.first);
  steps = first->second.steps;
  std::unique_ptr<SideJob> job = std::move(first->second.job);
  waiting_.erase(first);
  return job;
}

SideWork::SideWork(io::Loop& loop, std::unique_ptr<process::Host::Worker> worker)
    : loop_(loop), worker_(std::move(worker)) {}

SideWork::~SideWork() {
  if (timer_ != 0) loop_.Cancel(timer_);
  for (const auto& job : *jobs_) job->Cancel();
  worker_ = nullptr;
  // What the worker was given may live on for as long as its loop.
  jobs_->clear();
}

void SideWork::Add(std::unique_ptr<SideJob> job, const io::Origin& client, std::int64_t steps) {
  turns_.Add(std::move(job), client, steps);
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
  while (together < kStepsTogether && jobs_->size() < kJobsTogether) {
    std::int64_t steps = 0;
    std::unique_ptr<SideJob> job = turns_.Take(steps);
    if (job == nullptr) break;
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
  if (timer_ != 0) return;
  timer_ = loop_.RunAt(loop_.now() + kWatchInterval, [this] {
    timer_ = 0;
    for (const auto& job : *jobs_) {
      if (!job->IsAwaited()) job->Cancel();
    }
    if (working_) Watch();
  });
}

}  // namespace coppice::node
