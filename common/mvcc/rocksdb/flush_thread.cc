#include "common/mvcc/rocksdb/flush_thread.h"

#include <pthread.h>

#include <utility>

namespace coppice::mvcc {

void FlushThread::Start(std::function<Status()> flush) {
  thread_ = Thread([this, flush = std::move(flush)] { Run(flush); });
}

void FlushThread::Stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  thread_.Join();
}

Status FlushThread::Flush(std::optional<std::chrono::milliseconds> timeout) {
  std::unique_lock lock(mutex_);
  const std::uint64_t request = ++requested_;
  changed_.notify_all();
  const auto ended = [&] { return completed_ >= request || interrupted_ >= request; };
  if (!timeout) {
    changed_.wait(lock, ended);
  } else if (!changed_.wait_for(lock, *timeout, ended)) {
    return MakeStatus(StatusCode::kDeadlineExceeded, "the store's flush has not finished yet");
  }
  if (completed_ >= request) return result_;
  return MakeStatus(StatusCode::kResourceExhausted, "the store's flush is waiting: " + reason_);
}

void FlushThread::Interrupt(const std::string& reason) {
  const std::lock_guard lock(mutex_);
  interrupted_ = requested_;
  reason_ = reason;
  changed_.notify_all();
}

void FlushThread::Run(const std::function<Status()>& flush) {
  pthread_setname_np(pthread_self(), "store-flush");
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopping_ || requested_ > completed_; });
    if (stopping_) return;
    const std::uint64_t request = requested_;
    lock.unlock();
    Status result = flush();
    lock.lock();
    result_ = std::move(result);
    completed_ = request;
    changed_.notify_all();
  }
}

}  // namespace coppice::mvcc
