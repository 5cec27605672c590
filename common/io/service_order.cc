#include "common/io/service_order.h"

#include <algorithm>

namespace coppice::io {
namespace {

// A longer turn has waited for a CPU or the disk, which says nothing about its events.
constexpr Micros kChargedTurnMax = 5 * kMillisecond;

}  // namespace

ServiceOrder::Event ServiceOrder::Pop() {
  last_ = 0;
  while (queues_[last_].empty()) ++last_;
  for (std::size_t i = last_ + 1; i < queues_.size(); ++i) {
    if (queues_[i].used < queues_[last_].used && !queues_[i].empty()) last_ = i;
  }
  Queue& queue = queues_[last_];
  auto& [first, passed_over_at] = queue.events[queue.next++];
  Event event = std::move(first);
  passed_over_at_ = passed_over_at;
  if (queue.empty()) {
    queue.events.clear();
    queue.next = 0;
  }
  if (--size_ == 0) {
    for (Queue& each : queues_) each.used = 0;
  }
  return event;
}

void ServiceOrder::EndTurn(Time began, Time now) {
  const Micros start = queues_[last_].used;
  queues_[last_].used += std::clamp<Micros>(now - began, 1, kChargedTurnMax) << last_;
  for (Queue& queue : queues_) {
    queue.used = std::max(queue.used, start);  // an idle queue saves up no time
    auto& events = queue.events;
    for (std::size_t i = events.size(); i > queue.next && events[i - 1].second == kNever; --i) {
      events[i - 1].second = now;
    }
    if (queue.next <= events.size() / 2) continue;
    const auto served = static_cast<std::ptrdiff_t>(std::exchange(queue.next, 0));
    events.erase(events.begin(), events.begin() + served);
  }
}

}  // namespace coppice::io
