#include "common/process/thread_worker.h"

#include <sys/prctl.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <utility>

#include "common/base/failpoint.h"
#include "common/base/thread.h"
#include "common/io/thread_id.h"

namespace coppice::process {
namespace {

constexpr std::chrono::seconds kAbandonAfter{3};

}  // namespace

class ThreadWorker::Impl : public std::enable_shared_from_this<Impl> {
 public:
  struct Task {
    std::function<void()> work;
    std::function<void()> done;
  };

  Impl(io::Loop& home, std::string name, Probes probes, io::StandbyThreads& standby)
      : home_(home),
        name_(std::move(name)),
        watch_(std::move(probes.watch)),
        time_(std::move(probes.time)),
        standby_(standby) {}

  void StartUrgent() {
    scheduled_ = true;
    urgent_thread_ = Thread([this] { Serve(); });
  }

  void Add(Task task) {
    std::unique_lock lock(mutex_);
    tasks_.push_back(std::move(task));
    if (!std::exchange(scheduled_, true)) Schedule();
    lock.unlock();
    changed_.notify_one();
  }

  void Stop(bool may_abandon) {
    *alive_ = false;
    std::unique_lock lock(mutex_);
    stopped_ = true;
    const std::deque<Task> dropped = std::exchange(tasks_, {});
    changed_.notify_one();
    const auto idle = [this] { return !working_; };
    if (may_abandon && !changed_.wait_for(lock, kAbandonAfter, idle) && !claimed_.exchange(true)) {
      if (thread_.joinable()) thread_.detach();
      return;
    }
    changed_.wait(lock, idle);
    lock.unlock();
    urgent_thread_.Join();
    if (thread_.joinable()) thread_.join();
  }

 private:
  // Requires the mutex.
  void Schedule() {
    thread_ = TryStartThread([self = shared_from_this()] { self->Serve(); });
    if (!thread_.joinable()) standby_.Post([self = shared_from_this()] { self->ServeOnStandby(); });
  }

  void Serve() {
    prctl(PR_SET_NAME, name_.c_str());
    watch_->SetThread(io::ThreadId());
    std::unique_lock lock(mutex_);
    while (true) {
      changed_.wait(lock, [this] { return stopped_ || !tasks_.empty(); });
      if (stopped_) return watch_->SetThread(0);
      RunNext(lock);
    }
  }

  // Runs one task only, so that workers take turns.
  void ServeOnStandby() {
    std::unique_lock lock(mutex_);
    if (stopped_) return;
    watch_->SetThread(io::ThreadId());
    RunNext(lock);
    watch_->SetThread(0);
    scheduled_ = !tasks_.empty();
    if (scheduled_) Schedule();
  }

  void RunNext(std::unique_lock<std::mutex>& lock) {
    watch_->Begin();
    Task task = std::move(tasks_.front());
    tasks_.pop_front();
    working_ = true;
    claimed_ = false;
    lock.unlock();
    time_->Begin();
    if (failpoint::Armed()) failpoint::Pass("worker." + name_);
    task.work();
    task.work = nullptr;  // frees its captures on this thread
    // Once abandoned, this must not touch `home_`.
    if (!claimed_.exchange(true)) {
      home_.Post([alive = alive_, done = std::move(task.done)] {
        if (*alive) done();
      });
    }
    time_->End();
    lock.lock();
    watch_->End();
    working_ = false;
    if (stopped_) changed_.notify_all();
  }

  io::Loop& home_;
  const std::string name_;
  const std::shared_ptr<io::LoopWatch> watch_;
  const std::shared_ptr<TaskTime> time_;
  io::StandbyThreads& standby_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);  // for the home loop's thread
  Thread urgent_thread_;
  std::atomic<bool> claimed_{false};  // the running task has ended, or Stop has abandoned it

  std::mutex mutex_;  // protects the rest
  std::condition_variable changed_;
  std::deque<Task> tasks_;
  std::thread thread_;
  bool scheduled_ = false;  // some thread will take the next task
  bool working_ = false;    // some thread is running a task
  bool stopped_ = false;
};

ThreadWorker::ThreadWorker(io::Loop& home, std::string name, Host::Urgency urgency, Probes probes,
                           io::StandbyThreads& standby)
    : impl_(std::make_shared<Impl>(home, std::move(name), std::move(probes), standby)),
      may_abandon_(urgency == Host::Urgency::kNobodyWaits) {
  if (urgency == Host::Urgency::kAllWait) impl_->StartUrgent();
}

ThreadWorker::~ThreadWorker() {
  impl_->Stop(may_abandon_);
}

void ThreadWorker::Run(std::function<void()> work, std::function<void()> done) {
  impl_->Add({std::move(work), std::move(done)});
}

}  // namespace coppice::process
