#include "common/io/newcomer_work.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace coppice::io {
namespace {

constexpr int kJobsTakenPerTurn = 64;
// etcd's Go client logs in once for each of its streams. More would let one key keep a worker.
constexpr std::size_t kJobsPerLaneMax = 4;

}  // namespace

NewcomerWork::NewcomerWork(Loop& loop, Workers workers, std::size_t waiting_max)
    : workers_(std::move(workers)), waiting_max_(waiting_max), turns_(loop, *this) {}

NewcomerWork::~NewcomerWork() {
  if (running_ > 0) workers_.cpus->busy -= static_cast<int>(running_);
}

void NewcomerWork::AddMetrics(metrics::Registry& registry, std::string_view name,
                              std::string_view what) {
  registry.AddGauge(fmt::format("coppice_{}_waiting", name),
                    fmt::format("{} that wait for a worker thread", what), {},
                    [this] { return static_cast<double>(waiting_.load()); });
  registry.AddCounterFunction(fmt::format("coppice_{}_abandoned_total", name),
                              fmt::format("{} whose clients left while they waited", what), {},
                              [this] { return static_cast<double>(abandoned_.load()); });
}

void NewcomerWork::Add(const Flow& flow, std::unique_ptr<Job> job) {
  queue_.Push(flow, std::move(job));
  if (const auto evicted = queue_.Evict(waiting_max_)) (*evicted)->Drop();
  turns_.Now();
}

void NewcomerWork::Continue(std::unique_ptr<Job> job) {
  continued_.push_back(std::move(job));
  turns_.Now();
}

// Loops may take the last CPU together, and then exceed the count for one job each.
bool NewcomerWork::MayStart() const {
  return running_ == 0 || (running_ < kWorkersMax && workers_.cpus->busy < workers_.cpus->count);
}

void NewcomerWork::OnTurn(Time now) {
  const auto is_awaited = [](const std::unique_ptr<Job>& job) { return job->IsAwaited(); };
  for (int taken = 0; continued_.size() + queue_.size() > 0 && MayStart(); ++taken) {
    if (taken == kJobsTakenPerTurn) {
      turns_.At(now);
      break;
    }
    if (!continued_.empty()) {
      Assign(std::move(continued_.front()));
      continued_.pop_front();
    } else if (auto [job, awaited] = queue_.Pop(is_awaited); awaited) {
      Assign(std::move(job));
    } else {
      ++abandoned_;
      job->Drop();
    }
  }
  waiting_.store(continued_.size() + queue_.size(), std::memory_order_relaxed);
}

void NewcomerWork::Assign(std::unique_ptr<Job> job) {
  const auto same_key = std::ranges::find_if(lanes_, [key = job->key()](const Lane& lane) {
    return !key.empty() && !lane.jobs.empty() && lane.jobs.size() < kJobsPerLaneMax &&
           lane.jobs.front()->key() == key;
  });
  if (same_key != lanes_.end()) return same_key->jobs.push_back(std::move(job));
  if (running_ == lanes_.size()) lanes_.emplace_back().worker = workers_.make();
  Lane& lane = *std::ranges::find_if(lanes_, [](const Lane& each) { return each.jobs.empty(); });
  lane.jobs.push_back(std::move(job));
  ++running_;
  ++workers_.cpus->busy;
  Run(lane);
}

void NewcomerWork::Run(Lane& lane) {
  Job& job = *lane.jobs.front();
  job.Begin();
  lane.worker([&job] { job.Work(); }, [this, &lane] { OnWorked(lane); });
}

void NewcomerWork::OnWorked(Lane& lane) {
  lane.jobs.front()->Done();
  lane.jobs.pop_front();
  for (; !lane.jobs.empty(); lane.jobs.pop_front()) {
    if (lane.jobs.front()->IsAwaited()) return Run(lane);
    ++abandoned_;
    lane.jobs.front()->Drop();
  }
  --running_;
  --workers_.cpus->busy;
  turns_.Now();
}

}  // namespace coppice::io
