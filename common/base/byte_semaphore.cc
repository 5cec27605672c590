#include "common/base/byte_semaphore.h"

#include <utility>

namespace coppice {

ByteSemaphore::Permit::~Permit() {
  const std::lock_guard lock(semaphore_.mutex_);
  if (wake_) {
    semaphore_.waiting_.erase(place_);
  } else {
    semaphore_.used_ -= bytes_;
    semaphore_.GrantWaiting();
  }
}

bool ByteSemaphore::Permit::Acquire(std::size_t bytes, std::function<void()> wake) {
  const std::lock_guard lock(semaphore_.mutex_);
  bytes_ = bytes;
  if (semaphore_.used_ < semaphore_.limit_) {
    semaphore_.used_ += bytes;
    return true;
  }
  wake_ = std::move(wake);
  place_ = semaphore_.waiting_.insert(semaphore_.waiting_.end(), this);
  return false;
}

bool ByteSemaphore::Permit::TryResize(std::size_t bytes) {
  const std::lock_guard lock(semaphore_.mutex_);
  const std::size_t others = semaphore_.used_ - bytes_;
  if (bytes > bytes_ && others >= semaphore_.limit_) return false;
  bytes_ = bytes;
  semaphore_.used_ = others + bytes;
  semaphore_.GrantWaiting();
  return true;
}

std::size_t ByteSemaphore::waiting() const {
  const std::lock_guard lock(mutex_);
  return waiting_.size();
}

void ByteSemaphore::GrantWaiting() {
  for (; !waiting_.empty() && used_ < limit_; waiting_.pop_front()) {
    used_ += waiting_.front()->bytes_;
    std::exchange(waiting_.front()->wake_, nullptr)();
  }
}

}  // namespace coppice
