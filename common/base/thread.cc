#include "common/base/thread.h"

#include <pthread.h>

#include <chrono>
#include <condition_variable>
#include <cstdlib>
#include <deque>
#include <mutex>
#include <system_error>
#include <utility>

#include "common/base/last_words.h"
#include "common/base/log.h"

namespace coppice {
namespace {

constexpr const char* kNoThread =
    "cannot start a thread: raise the limit (ulimit -u, TasksMax or pids.max), or lower --threads";
constexpr std::chrono::milliseconds kThreadRetry{100};

[[noreturn]] void ExitWithoutThread() {
  WriteLastWords(kNoThread);  // the log needs a thread too
  std::_Exit(1);
}

class ThreadPool {
 public:
  // Never destroyed, because its threads outlive main.
  static ThreadPool& Get() {
    static auto* pool = new ThreadPool();
    return *pool;
  }

  void Reserve(std::size_t count) {
    std::unique_lock lock(mutex_);
    Grow(lock, count);
    started_ = true;
  }

  void Run(std::function<void()> work, std::shared_ptr<bool> finished) {
    std::unique_lock lock(mutex_);
    Grow(lock, 1);
    --idle_;
    jobs_.push_back({std::move(work), std::move(finished)});
    queued_.notify_one();
  }

  void Await(const bool& finished) {
    std::unique_lock lock(mutex_);
    finished_.wait(lock, [&finished] { return finished; });
  }

 private:
  struct Job {
    std::function<void()> work;
    std::shared_ptr<bool> finished;
  };

  void Grow(std::unique_lock<std::mutex>& lock, std::size_t idle) {
    bool logged = false;
    while (idle_ < idle) {
      if (std::thread thread = TryStartThread([this] { Serve(); }); thread.joinable()) {
        thread.detach();
        ++idle_;
      } else if (started_) {
        if (!std::exchange(logged, true)) COPPICE_LOG(kError, "{}", kNoThread);
        finished_.wait_for(lock, kThreadRetry);
      } else {
        ExitWithoutThread();
      }
    }
  }

  void Serve() {
    for (bool stays = true; stays;) {
      pthread_setname_np(pthread_self(), "pool");
      std::unique_lock lock(mutex_);
      queued_.wait(lock, [this] { return !jobs_.empty(); });
      Job job = std::move(jobs_.front());
      jobs_.pop_front();
      lock.unlock();
      job.work();
      job.work = nullptr;
      lock.lock();
      stays = started_;
      if (stays) ++idle_;
      *job.finished = true;
      finished_.notify_all();
    }
  }

  std::mutex mutex_;  // protects the rest
  std::condition_variable queued_;
  std::condition_variable finished_;
  std::deque<Job> jobs_;
  std::size_t idle_ = 0;  // threads that no running or queued job has claimed
  bool started_ = false;
};

}  // namespace

std::thread TryStartThread(std::function<void()> work) {
  try {
    return std::thread(std::move(work));
  } catch (const std::system_error&) {
    return {};
  }
}

std::thread StartThreadOrExit(std::function<void()> work) {
  std::thread thread = TryStartThread(std::move(work));
  if (!thread.joinable()) ExitWithoutThread();
  return thread;
}

void ReserveThreads(std::size_t count) {
  ThreadPool::Get().Reserve(count);
}

Thread::Thread(std::function<void()> work) : finished_(std::make_shared<bool>(false)) {
  ThreadPool::Get().Run(std::move(work), finished_);
}

Thread& Thread::operator=(Thread&& other) noexcept {
  Join();
  finished_ = std::move(other.finished_);
  return *this;
}

void Thread::Join() {
  if (finished_ != nullptr) ThreadPool::Get().Await(*std::exchange(finished_, nullptr));
}

}  // namespace coppice
