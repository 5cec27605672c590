#include "common/io/poller.h"

#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "common/base/check.h"
#include "common/base/log.h"

namespace coppice::io {
namespace {

constexpr int kCollectedMax = 128;
constexpr std::uint32_t kReadable = EPOLLIN;
constexpr std::uint32_t kWritable = EPOLLOUT;
constexpr std::uint32_t kBroken = EPOLLERR | EPOLLHUP;

epoll_event EventFor(void* target, std::uint32_t events) {
  epoll_event event{};
  event.events = events;
  event.data.ptr = target;
  return event;
}

}  // namespace

Poller::Poller(Task on_timer)
    : epoll_(epoll_create1(EPOLL_CLOEXEC)),
      timer_(timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)),
      interrupt_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      on_timer_(std::move(on_timer)),
      events_(kCollectedMax) {
  // Both are edge-triggered, so they need not be read.
  epoll_event timer = EventFor(this, EPOLLIN | EPOLLET);
  epoll_event interrupt = EventFor(nullptr, EPOLLIN | EPOLLET);
  COPPICE_CHECK(epoll_ctl(epoll_, EPOLL_CTL_ADD, timer_, &timer) == 0 &&
                    epoll_ctl(epoll_, EPOLL_CTL_ADD, interrupt_, &interrupt) == 0,
                "cannot create an event loop: raise the limit of open files (ulimit -n)");
}

Poller::~Poller() {
  for (DescriptorWaits* waits : registered_) {
    waits->CancelTasks();
    waits->poller_ = nullptr;
  }
  cancelled_.clear();
  for (const int descriptor : {epoll_, timer_, interrupt_}) ::close(descriptor);
}

std::size_t Poller::Collect(bool block) {
  // Destroying a task may cancel others, or give the loop work.
  const int timeout_ms = block && injected_.empty() && cancelled_.empty() ? -1 : 0;
  while (!cancelled_.empty()) std::exchange(cancelled_, {}).clear();
  if (next_ < count_) return count_ - next_;
  int count = 0;
  // After SIGCONT the call fails with EINTR, and the input must be seen before any timeout.
  do {
    count = epoll_wait(epoll_, events_.data(), kCollectedMax, timeout_ms);
  } while (count < 0 && errno == EINTR);
  COPPICE_CHECK(count >= 0, "epoll_wait failed");
  next_ = 0;
  count_ = static_cast<std::size_t>(count) + injected_.size();
  if (events_.size() < count_) events_.resize(count_);
  std::copy(injected_.begin(), injected_.end(), events_.begin() + count);
  injected_.clear();
  return count_;
}

bool Poller::DispatchOne() {
  if (next_ == count_) return false;
  const epoll_event event = events_[next_];
  if (event.data.ptr == this) {
    on_timer_();
  } else if (event.data.ptr != nullptr) {
    DispatchTo(*static_cast<DescriptorWaits*>(event.data.ptr), event.events);
  }
  ++next_;
  return true;
}

void Poller::DispatchTo(DescriptorWaits& waits, std::uint32_t events) {
  if ((events & kBroken) != 0) events |= kReadable | kWritable;
  const std::uint32_t awaited =
      (waits.awaits_readable() ? kReadable : 0) | (waits.awaits_writable() ? kWritable : 0);
  if (const std::uint32_t unwanted = events & waits.interest_ & ~awaited; unwanted != 0) {
    waits.SetInterest(waits.interest_ & ~unwanted);
  }
  if ((events & awaited & kWritable) != 0) std::exchange(waits.on_writable_, nullptr)();
  if (events_[next_].data.ptr == nullptr) return;  // that task has destroyed `waits`
  if ((events & awaited & kReadable) != 0) std::exchange(waits.on_readable_, nullptr)();
}

void Poller::SetTimer(Micros delay) const {
  itimerspec setting{};
  setting.it_value.tv_sec = delay / kSecond;
  setting.it_value.tv_nsec = delay % kSecond * 1000 + 1;  // zero would stop the timer
  COPPICE_CHECK(timerfd_settime(timer_, 0, &setting, nullptr) == 0);
}

void Poller::Interrupt() const {
  eventfd_write(interrupt_, 1);
}

DescriptorWaits::DescriptorWaits(Poller& poller, int descriptor)
    : poller_(&poller), descriptor_(descriptor) {
  poller.registered_.insert(this);
}

DescriptorWaits::~DescriptorWaits() {
  if (poller_ == nullptr) return;
  SetInterest(0);
  CancelTasks();
  poller_->registered_.erase(this);
  std::erase_if(poller_->injected_,
                [this](const epoll_event& event) { return event.data.ptr == this; });
  for (std::size_t i = poller_->next_; i < poller_->count_; ++i) {
    if (poller_->events_[i].data.ptr == this) poller_->events_[i].data.ptr = nullptr;
  }
}

void DescriptorWaits::CancelTasks() {
  for (Poller::Task* task : {&on_readable_, &on_writable_}) {
    if (*task != nullptr) poller_->cancelled_.push_back(std::exchange(*task, nullptr));
  }
}

void DescriptorWaits::AwaitReadable(Poller::Task task, bool ready) {
  if (poller_ == nullptr) return;
  on_readable_ = std::move(task);
  ready ? Inject(kReadable) : SetInterest(interest_ | kReadable);
}

void DescriptorWaits::AwaitWritable(Poller::Task task) {
  if (poller_ == nullptr) return;
  on_writable_ = std::move(task);
  SetInterest(interest_ | kWritable);
}

void DescriptorWaits::Inject(std::uint32_t events) {
  poller_->injected_.push_back(EventFor(this, events));
}

// An empty interest leaves the set, because epoll would still report errors and hang-ups.
void DescriptorWaits::SetInterest(std::uint32_t events) {
  if (events == interest_) return;
  const int operation = events == 0      ? EPOLL_CTL_DEL
                        : interest_ == 0 ? EPOLL_CTL_ADD
                                         : EPOLL_CTL_MOD;
  epoll_event event = EventFor(this, events);
  if (epoll_ctl(poller_->epoll_, operation, descriptor_, &event) == 0 || events == 0) {
    interest_ = events;
    return;
  }
  // The kernel lacks memory, or fs.epoll.max_user_watches is reached. The owner then sees the
  // connection end.
  COPPICE_LOG(kError, "cannot wait for a socket, closing it: {}", std::strerror(errno));
  ::shutdown(descriptor_, SHUT_RDWR);
  Inject(kBroken);
}

}  // namespace coppice::io
