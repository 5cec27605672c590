#include "common/mvcc_types/event_memory.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <map>
#include <mutex>
#include <set>
#include <tuple>
#include <utility>

#include "common/base/crc32c.h"
#include "common/base/metrics.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::mvcc {

std::size_t CostOf(const EncodedEvents& events) {
  constexpr std::size_t kAround = 48;
  return sizeof(events) + kAround + events.bytes.size() +
         events.ends.size() * sizeof(events.ends.front());
}

// A revision's rows and their encoding take up to twice `revision`, and a read of
// history up to four times `step`.
EventLimits EventLimits::For(std::size_t budget, int loops, std::size_t reserved) {
  EventLimits out{.reserved = reserved, .held = budget / 2};
  const std::size_t per_loop = budget / static_cast<std::size_t>(loops);
  out.revision = std::clamp<std::size_t>(budget / 2 + reserved / 8, 8U << 20, out.revision);
  out.step = std::clamp<std::size_t>(per_loop / 16, 256U << 10, out.step);
  out.link = std::clamp<std::size_t>(budget / 128, 512U << 10, out.link);
  return out;
}

struct EventMemory::State {
  State(std::size_t shared_bytes, Budget& the_budget) : shared(shared_bytes), budget(the_budget) {}

  static std::size_t Positive(std::int64_t bytes) {
    return static_cast<std::size_t>(std::max<std::int64_t>(bytes, 0));
  }
  // The budget is raised first, or another thread's Return could take it below zero.
  void Add(std::size_t bytes) {
    budget.Add(bytes);
    const auto change = static_cast<std::int64_t>(bytes);
    const std::int64_t before = excess.fetch_add(change);
    if (before < 0) budget.Return(bytes - Positive(before + change));
  }
  void Return(std::size_t bytes) {
    const std::int64_t before = excess.fetch_sub(static_cast<std::int64_t>(bytes));
    if (before > 0) budget.Return(std::min(Positive(before), bytes));
  }
  std::size_t unreserved() const { return Positive(excess); }
  // Not exact during SetLimits.
  std::size_t used() const { return Positive(excess + static_cast<std::int64_t>(reserved)); }
  bool is_short() const { return unreserved() > held; }

  // Returns events that are probably equal, or else lists `events` and returns null.
  EncodedEventsPtr FindOrList(const EncodedEventsPtr& events) {
    const std::uint32_t checksum = Crc32c(0, std::string_view(events->bytes).substr(0, 256));
    const Key key{events->revision, events->bytes.size(), checksum};
    Shard& shard = shards[(static_cast<std::size_t>(events->revision) + checksum) % shards.size()];
    const std::lock_guard lock(shard.mutex);
    if (shard.listed.size() >= shard.sweep_at) {
      std::erase_if(shard.listed, [](const auto& entry) { return entry.second.expired(); });
      shard.sweep_at = 2 * shard.listed.size() + 4;
    }
    std::weak_ptr<const EncodedEvents>& entry = shard.listed[key];
    EncodedEventsPtr found = entry.lock();
    if (found == nullptr) entry = events;
    return found;
  }

  using Key = std::tuple<Revision, std::size_t, std::uint32_t>;
  // Loops that intern different events rarely share a lock or its cache line.
  struct alignas(64) Shard {
    std::mutex mutex;  // protects the rest
    std::map<Key, std::weak_ptr<const EncodedEvents>> listed;
    std::size_t sweep_at = 0;
  };

  std::array<Shard, 64> shards;
  // As in EventLimits.
  std::atomic<std::size_t> reserved{0};
  std::atomic<std::size_t> held{0};
  std::atomic<std::size_t> revision{0};
  std::atomic<std::size_t> step{0};
  std::atomic<std::size_t> link{0};
  const std::size_t shared;
  Budget& budget;
  // The events' bytes less `reserved`. Invariant: the budget is charged what is above zero.
  alignas(64) std::atomic<std::int64_t> excess{0};
  std::atomic<std::uint64_t> pauses{0};

  std::mutex mutex;  // protects the rest
  std::set<std::uint64_t> tickets;
  std::uint64_t last_ticket = 0;
};

EventMemory::Charge::~Charge() {
  if (state_ != nullptr) state_->Return(bytes_);
}

bool EventMemory::Ticket::Acquire() {
  if (granted_ || state_ == nullptr) return true;
  const std::lock_guard lock(state_->mutex);
  if (number_ == 0) {
    state_->tickets.insert(number_ = ++state_->last_ticket);
    if (state_->is_short()) ++state_->pauses;
  }
  granted_ = *state_->tickets.begin() == number_ && !state_->is_short();
  return granted_;
}

void EventMemory::Ticket::Release() {
  if (number_ == 0) return;
  const std::lock_guard lock(state_->mutex);
  state_->tickets.erase(std::exchange(number_, 0));
  granted_ = false;
}

EventMemory::EventMemory(const EventLimits& limits, Budget& budget)
    : state_(std::make_shared<State>(limits.shared, budget)) {
  SetLimits(limits);
}

EventLimits EventMemory::limits() const {
  if (state_ == nullptr) return {};
  return {state_->reserved, state_->held, state_->revision,
          state_->step,     state_->link, state_->shared};
}

void EventMemory::SetLimits(const EventLimits& limits) const {
  state_->held = limits.held;
  state_->revision = limits.revision;
  state_->step = limits.step;
  state_->link = limits.link;
  const std::size_t reserved = std::min<std::size_t>(limits.reserved, INT64_MAX);
  const std::size_t before = state_->reserved.exchange(reserved);
  reserved < before ? state_->Add(before - reserved) : state_->Return(reserved - before);
}

EncodedEventsPtr EventMemory::Intern(EncodedEventsPtr events) const {
  if (state_ == nullptr || events == nullptr || events->charge.state_ != nullptr) return events;
  events->charge.state_ = state_;
  events->charge.bytes_ = CostOf(*events);
  state_->Add(events->charge.bytes_);
  if (events->bytes.size() < state_->shared) return events;
  EncodedEventsPtr found = state_->FindOrList(events);
  return found != nullptr && found->bytes == events->bytes ? found : events;
}

std::size_t EventMemory::used() const {
  return state_ == nullptr ? 0 : state_->used();
}

void EventMemory::CountPause() const {
  if (state_ != nullptr) ++state_->pauses;
}

void EventMemory::AddMetrics(metrics::Registry& registry) const {
  registry.AddGauge("coppice_watch_event_bytes", "Memory taken by encoded events", {},
                    [state = state_] { return static_cast<double>(state->used()); });
  registry.AddCounterFunction(
      "coppice_watch_memory_pauses_total", "Times that events had to wait for memory", {},
      [state = state_] { return static_cast<double>(state->pauses.load()); });
}

bool EventMemory::is_short() const {
  return state_ != nullptr && state_->is_short();
}

bool EventMemory::exhausted() const {
  return state_ != nullptr && state_->unreserved() / 2 > state_->held;
}

std::size_t EventMemory::Allowance() const {
  if (state_ == nullptr) return EventLimits().step;
  if (!is_short()) return state_->step;
  return exhausted() ? state_->shared : std::min<std::size_t>(state_->step, 64U << 10);
}

}  // namespace coppice::mvcc
