#pragma once

#include <compare>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "common/io/activity.h"
#include "common/io/fair_queue.h"
#include "common/io/loop.h"
#include "common/io/timer.h"
#include "common/process/host.h"

namespace coppice::node {

// Something that takes long and is done beside an event loop. Work runs on another thread, all else
// on the loop's.
class SideJob {
 public:
  virtual ~SideJob() = default;
  virtual bool IsAwaited() const = 0;  // else it is dropped, or canceled
  virtual void Begin() {}              // right before Work
  virtual void Work() = 0;
  virtual void Cancel() {}  // during Work: it is to end soon
  virtual void Done() = 0;
};

// SideWork does the jobs of an event loop beside it, one or a few small ones at a time. Each client
// gets the same share of the work, and of jobs that came together the shorter one is first.
// Thread: the loop's.
class SideWork {
 public:
  SideWork(io::Loop& loop, std::unique_ptr<process::Host::Worker> worker);
  ~SideWork();  // cancels and drops what there is
  SideWork(const SideWork&) = delete;
  SideWork& operator=(const SideWork&) = delete;

  // `steps` is what the job is expected to take.
  void Add(std::unique_ptr<SideJob> job, const io::Origin& client, std::int64_t steps);
  bool idle() const { return turns_.empty() && !working_; }
  std::size_t jobs() const { return turns_.size() + jobs_->size(); }
  // For how long it has had a job since the last call, by the wall clock.
  Micros TakeBusyTime();

 private:
  using Jobs = std::vector<std::unique_ptr<SideJob>>;

  void CountBusyTime();
  void Next();
  void Ended();
  void Watch();

  io::Loop& loop_;
  std::unique_ptr<process::Host::Worker> worker_;
  io::FairQueue<std::pair<std::unique_ptr<SideJob>, std::int64_t>> turns_;  // with their steps
  std::uint64_t last_id_ = 0;
  const std::shared_ptr<Jobs> jobs_ = std::make_shared<Jobs>();  // being done
  bool working_ = false;
  Time counted_at_ = 0;
  Micros busy_time_ = 0;
  io::Timer timer_{loop_};
};

}  // namespace coppice::node
