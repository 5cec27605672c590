#include "common/io/loop.h"

#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "common/base/check.h"
#include "common/base/failpoint.h"
#include "common/io/asio_context.h"
#include "common/io/thread_id.h"

namespace coppice::io {
namespace {

constexpr int kEventsPerTurnMax = 256;
constexpr Micros kTurnMax = 200;
// More input is likely to arrive while this many events are handled.
constexpr std::size_t kCollectAgainFrom = 4;
// One event may bring thousands of requests (a socket's 256 KiB): after so long no more are taken.
constexpr Micros kLongTurn = 5 * kMillisecond;
// During a backlog. Polling in every turn would split the batches of a loop that is merely busy.
constexpr Micros kPollInterval = 2 * kMillisecond;
constexpr Micros kTimerGrid = 10 * kMillisecond;
constexpr Micros kGriddedFrom = 20 * kMillisecond;
constexpr Micros kWallOffsetLifetime = 60 * kSecond;

thread_local Loop* t_current_loop = nullptr;

Time ReadSystemClock(clockid_t clock) {
  timespec ts{};
  clock_gettime(clock, &ts);
  return static_cast<Time>(ts.tv_sec) * kSecond + ts.tv_nsec / 1000;
}

}  // namespace

Time SystemClock::Now() const {
  return ReadSystemClock(CLOCK_BOOTTIME);
}
std::int64_t SystemClock::UnixMicros() const {
  return ReadSystemClock(CLOCK_REALTIME);
}

struct Loop::Timers {
  std::map<std::pair<Time, TimerId>, Task> by_time;
  std::map<TimerId, Time> when;
  TimerId last_id = 0;
  Time armed_for = kNever;
};

Loop::Loop(std::string name) : name_(std::move(name)), timers_(std::make_unique<Timers>()) {
  context_ = AsioContext::Create([this] {
    timers_->armed_for = kNever;
    if (failpoint::Armed()) failpoint::Pass("loop." + name_);
  });
  wake_time_ = Refresh();
  wall_offset();  // before an emulated machine slows its monotonic clock (ADR 0056)
}

Loop::Loop(std::string name, const Clock& clock)
    : name_(std::move(name)), driver_(&clock), timers_(std::make_unique<Timers>()) {
  wake_time_ = Refresh();
}

Loop::~Loop() {
  // Connections that only pending operations hold die with the context, after these lists.
  for (auto* list : {&cores_, &flushers_, &running_}) {
    for (TurnTask* task : *list) {
      if (task != nullptr) task->queued_ = false;
    }
  }
}

Time Loop::Refresh() {
  return now_ = ReadClock();
}

Micros Loop::wall_offset() {
  if (now_ >= wall_offset_expires_) {
    const Clock& clock = driver_ == nullptr ? clock_ : *driver_;
    wall_offset_ = clock.UnixMicros() - clock.Now();
    wall_offset_expires_ = now_ + kWallOffsetLifetime;
  }
  return wall_offset_;
}

bool Loop::OnThisThread() const {
  return t_current_loop == this;
}

void Loop::Run() {
  t_current_loop = this;
  // The main thread's name is the process's, which ps, top and journald show.
  if (ThreadId() != getpid()) prctl(PR_SET_NAME, name_.c_str());
  watch_->SetThread(ThreadId());
  ArmTimer();  // for what was set before the thread ran
  while (!stop_.load(std::memory_order_acquire)) Turn();
  stop_.store(false, std::memory_order_relaxed);
  watch_->SetThread(0);
  t_current_loop = nullptr;
}

void Loop::Stop() {
  stop_.store(true);
  Interrupt();
}

// The caller has set a flag that AwaitEvents reads after it sets may_block_. All four operations
// are sequentially consistent, so one of the two threads sees the other's flag.
void Loop::Interrupt() {
  if (may_block_.load()) context_->Interrupt();
}

void Loop::Post(Task task) {
  if (OnThisThread()) {
    own_posted_.push_back(std::move(task));
    return;
  }
  {
    const std::lock_guard lock(mutex_);
    posted_.push_back(std::move(task));
  }
  // One wake for all that is posted until the loop has taken it.
  if (!has_posted_.exchange(true)) Interrupt();
}

void Loop::Wake(TurnTask& task, Phase phase) {
  if (task.queued_) return;
  task.queued_ = true;
  (phase == Phase::kCore ? cores_ : flushers_).push_back(&task);
}

void Loop::Forget(TurnTask& task) {
  if (!task.queued_) return;
  for (auto* list : {&cores_, &flushers_, &running_}) {
    std::replace(list->begin(), list->end(), &task, static_cast<TurnTask*>(nullptr));
  }
  task.queued_ = false;
}

void Loop::Turn() {
  const std::size_t collected = AwaitEvents();
  watch_->Begin();
  HandleEvents(collected);
  FinishTurn();
  NoteBacklog();
  ArmTimer();
  if (quiesce_) quiesce_(false);
  watch_->End();
}

std::size_t Loop::AwaitEvents() {
  may_block_.store(true);
  const bool block = !HasWork() && !stop_.load();
  if (block) {
    if (quiesce_) quiesce_(true);
    blocked_at_ = clock_.Now();
  }
  const std::size_t collected = polls_ ? context_->Collect(block) : context_->events().size();
  may_block_.store(false, std::memory_order_relaxed);
  return collected;
}

// A turn never leaves a small batch behind. The next turn would take it for a new one, and fire its
// timers without having polled.
//
// After a long turn, input gets half as long. Otherwise a small request would wait for one long
// turn per few ready sockets ahead of it, while a crowd takes large responses.
void Loop::HandleEvents(std::size_t collected) {
  const Time began_before = blocked_at_ == kNever ? wake_time_ : kNever;
  Woke();
  if (polls_) polled_at_ = wake_time_;
  const Micros before = wake_time_ - std::min(began_before, wake_time_);
  const Micros time_max = before < kLongTurn / 2 ? kTurnMax : std::min(before / 2, kLongTurn);
  bool time_is_up = false;
  for (int events = 0; collected > 0; collected = context_->Collect(/*block=*/false)) {
    for (std::size_t left = collected; left > 0; --left) {
      if (time_is_up && left >= kCollectAgainFrom) return;
      context_->DispatchOne();
      if ((++events & 1) != 0 || time_is_up) continue;
      time_is_up = events >= kEventsPerTurnMax ||
                   clock_.Now() - wake_time_ > ((events & 15) == 0 ? time_max : kLongTurn);
    }
    if (time_is_up || collected < kCollectAgainFrom) return;
  }
}

// New events may have a higher priority than those that are left.
void Loop::NoteBacklog() {
  polls_ = context_->events().size() == 0;
  if (polls_) return;
  const Time now = clock_.Now();
  context_->events().EndTurn(wake_time_, now);
  polls_ = now - polled_at_ >= kPollInterval;
}

Micros Loop::event_delay() const {
  return wake_time_ - std::min(context_->events().passed_over_at(), wake_time_);
}

void Loop::Woke() {
  wake_time_ = Refresh();
  if (blocked_at_ != kNever) idle_time_ += wake_time_ - std::exchange(blocked_at_, kNever);
}

void Loop::FinishTurn() {
  Refresh();
  FireTimers();
  // What was posted may have come in after the clock was read.
  if (RunPosted()) Refresh();
  RunWoken();
}

void Loop::DriveTurn(const std::function<void()>& input) {
  COPPICE_CHECK(driver_ != nullptr && t_current_loop == nullptr, "one loop turns at a time");
  t_current_loop = this;
  input();
  FinishTurn();
  if (quiesce_) quiesce_(!HasWork());
  if (!HasWork()) blocked_at_ = ReadClock();
  t_current_loop = nullptr;
}

bool Loop::HasWork() const {
  return has_posted_.load() || !own_posted_.empty() || !cores_.empty() || !flushers_.empty();
}

Time Loop::NextTimer() const {
  return timers_->by_time.empty() ? kNever : timers_->by_time.begin()->first.first;
}

bool Loop::RunPosted() {
  if (has_posted_.exchange(false)) {
    const std::lock_guard lock(mutex_);
    running_tasks_.swap(posted_);
  }
  const bool any = !running_tasks_.empty() || !own_posted_.empty();
  for (Task& task : running_tasks_) task();
  // What these post themselves runs in the next turn, so that input is never starved.
  running_tasks_.clear();
  running_tasks_.swap(own_posted_);
  for (Task& task : running_tasks_) task();
  running_tasks_.clear();
  return any;
}

void Loop::RunWoken() {
  // Rounds are bounded: two cores that keep waking each other go on in the next turn.
  for (int round = 0; round < 16 && (!cores_.empty() || !flushers_.empty()); ++round) {
    running_.swap(cores_.empty() ? flushers_ : cores_);
    // A task that dies while another one runs clears its place through Forget.
    for (std::size_t i = 0; i < running_.size(); ++i) {
      TurnTask* task = running_[i];
      if (task == nullptr) continue;
      task->queued_ = false;
      task->OnTurn(now_);
    }
    running_.clear();
  }
}

Loop::TimerId Loop::RunAt(Time when, Task task) {
  if (when - now_ >= kGriddedFrom) when += kTimerGrid - 1 - (when + kTimerGrid - 1) % kTimerGrid;
  const TimerId id = ++timers_->last_id;
  timers_->by_time.emplace(std::pair(when, id), std::move(task));
  timers_->when.emplace(id, when);
  if (context_ && when < timers_->armed_for && OnThisThread()) ArmTimer();
  return id;
}

void Loop::Cancel(TimerId id) {
  const auto it = timers_->when.find(id);
  if (it == timers_->when.end()) return;
  timers_->by_time.erase({it->second, id});
  timers_->when.erase(it);
}

void Loop::FireTimers() {
  // One that a timer sets waits for the next turn even if it is due: its owner may compare with
  // wake_time(), which does not move on before, and would set it again for ever.
  const TimerId last = timers_->last_id;
  auto it = timers_->by_time.begin();
  while (it != timers_->by_time.end() && it->first.first <= now_) {
    const auto key = it->first;
    if (key.second <= last) {
      Task task = std::move(it->second);
      timers_->when.erase(key.second);
      timers_->by_time.erase(it);
      task();
    }
    it = timers_->by_time.upper_bound(key);
  }
}

void Loop::ArmTimer() {
  const Time next = std::min(NextTimer(), now_ + kIdleMax);
  if (next == timers_->armed_for) return;
  // An earlier expiry that is armed already only wakes the loop once for nothing.
  if (timers_->armed_for != kNever && next > timers_->armed_for && timers_->armed_for > now_)
    return;
  timers_->armed_for = next;
  context_->SetTimer(std::max<Micros>(next - now_, 0));
}

}  // namespace coppice::io
