#include "common/base/byte_semaphore.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <map>
#include <mutex>
#include <utility>

namespace coppice {

struct ByteSemaphore::Flow {
  std::size_t size_class = 0;
  std::size_t permits = 0;
  std::size_t used = 0;
  std::uint64_t grants = 0;
  std::uint64_t completions = 0;
  std::uint64_t served_at = 0;  // by State::grants
  std::list<Permit*> waiting;

  Permit& next() const { return grants % 4 == 3 ? *waiting.back() : *waiting.front(); }
};

struct ByteSemaphore::State {
  // A permit that can fill the pool alone has a further class, or it would block all large ones.
  std::size_t Classify(std::size_t bytes) const {
    return ClassOf(bytes) == kClasses - 1 && bytes > limit / 2 ? kClasses : ClassOf(bytes);
  }
  Flow& Join(std::uint64_t network, std::size_t size_class) {
    const auto [it, is_new] = flows.try_emplace({network, size_class});
    if (is_new) it->second.served_at = grants;
    it->second.size_class = size_class;
    ++it->second.permits;
    return it->second;
  }
  void Leave(std::uint64_t network, Flow* flow) {
    if (flow != nullptr && --flow->permits == 0) flows.erase({network, flow->size_class});
  }
  void Count(Flow* flow, std::size_t before, std::size_t now) {
    if (flow == nullptr) return;
    used += now - before;  // modulo 2^64
    flow->used += now - before;
    used_by_class[flow->size_class] += now - before;
  }

  bool Admits(const Flow& flow, std::size_t bytes) const {
    if (used < limit || used_by_class[flow.size_class] <= limit / 8) return true;
    return flow.used <= limit / 16 && used + bytes <= limit + limit / 2;
  }

  void GrantWaiting() {
    while (waiting > 0) {
      Flow* best = nullptr;
      for (auto& [key, flow] : flows) {
        if (flow.waiting.empty() || !Admits(flow, flow.next().bytes_)) continue;
        if (best == nullptr ||
            std::pair(flow.used, flow.served_at) < std::pair(best->used, best->served_at)) {
          best = &flow;
        }
      }
      if (best == nullptr) return;
      Permit& permit = best->next();
      best->waiting.erase(permit.place_);
      --waiting;
      ++best->grants;
      best->served_at = ++grants;
      Count(best, 0, permit.bytes_);
      std::exchange(permit.wake_, nullptr)();
    }
  }

  std::mutex mutex;
  std::atomic<std::size_t> limit{0};  // written under the mutex
  std::size_t used = 0;
  std::array<std::size_t, kClasses + 1> used_by_class{};
  std::size_t waiting = 0;
  std::uint64_t grants = 0;
  std::map<std::pair<std::uint64_t, std::size_t>, Flow> flows;  // those that have permits
};

ByteSemaphore::ByteSemaphore(std::size_t limit) : state_(std::make_unique<State>()) {
  state_->limit = limit;
}

ByteSemaphore::~ByteSemaphore() = default;

void ByteSemaphore::SetLimit(std::size_t limit) {
  const std::lock_guard lock(state_->mutex);
  state_->limit = limit;
  state_->GrantWaiting();
}

std::size_t ByteSemaphore::limit() const {
  return state_->limit;
}

std::size_t ByteSemaphore::waiting() const {
  const std::lock_guard lock(state_->mutex);
  return state_->waiting;
}

ByteSemaphore::Permit::~Permit() {
  if (flow_ == nullptr) return;
  const std::lock_guard lock(state_.mutex);
  if (wake_) {
    flow_->waiting.erase(place_);
    --state_.waiting;
  } else {
    state_.Count(flow_, bytes_, 0);
    if (!revoked_) ++flow_->completions;
  }
  state_.Leave(network_, flow_);
  state_.GrantWaiting();
}

bool ByteSemaphore::Permit::Acquire(std::size_t bytes, std::function<void()> wake) {
  const std::lock_guard lock(state_.mutex);
  bytes_ = bytes;
  flow_ = &state_.Join(network_, state_.Classify(bytes));
  if (state_.Admits(*flow_, bytes)) {
    state_.Count(flow_, 0, bytes);
    return true;
  }
  wake_ = std::move(wake);
  place_ = flow_->waiting.insert(flow_->waiting.end(), this);
  ++state_.waiting;
  return false;
}

bool ByteSemaphore::Permit::TryResize(std::size_t bytes) {
  const std::lock_guard lock(state_.mutex);
  const std::size_t size_class =
      std::max(state_.Classify(bytes), flow_ == nullptr ? 0 : flow_->size_class);
  Flow* other = &state_.Join(network_, size_class);
  state_.Count(flow_, bytes_, 0);
  const bool granted = bytes <= bytes_ || state_.Admits(*other, bytes);
  if (granted) {
    std::swap(flow_, other);
    bytes_ = bytes;
  }
  state_.Count(flow_, 0, bytes_);
  state_.Leave(network_, other);
  state_.GrantWaiting();
  return granted;
}

std::uint64_t ByteSemaphore::Permit::completions() const {
  const std::lock_guard lock(state_.mutex);
  return flow_ == nullptr ? 0 : flow_->completions;
}

}  // namespace coppice
