#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "common/base/clock.h"
#include "common/base/time.h"
#include "common/io/activity.h"

namespace coppice::io {

class AsioContext;

// The machine's clock: CLOCK_BOOTTIME and the wall clock.
class SystemClock final : public Clock {
 public:
  Time Now() const override;
  std::int64_t UnixMicros() const override;
};

// Something that acts once at the end of each turn in which it was woken: a core that steps over
// what its inbox gathered, or a connection that sends what the turn wrote in one call.
class TurnTask {
 public:
  virtual ~TurnTask() = default;
  // `now` is taken after the turn's input was read: whatever is admitted by it had arrived.
  virtual void OnTurn(Time now) = 0;

 private:
  friend class Loop;
  bool queued_ = false;
};

// One thread's event loop. A turn: wait for events and handle them (at most 256 events or 200 us,
// by their Priority), run what was posted, then the woken cores, then the woken flushers; cores may
// wake flushers and cores, and the turn ends when none is left. Thread: everything but Post and
// Stop is called on the loop's own thread (or before Run).
//
// A driven loop has no thread, descriptors or io_context of its own: its time comes from a given
// clock, and its owner turns it (DriveWake, DriveTurn). The simulator's loops are such.
class Loop {
 public:
  using Task = absl::AnyInvocable<void()>;
  enum class Phase { kCore, kFlush };
  // A running loop turns at least this often, so one that does not is hung (HangDetector).
  static constexpr Micros kIdleMax = 1 * kSecond;

  explicit Loop(std::string name);
  Loop(std::string name, const Clock& clock);  // driven; the clock outlives it
  ~Loop();
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;

  AsioContext& context() { return *context_; }  // not of a driven loop
  const std::string& name() const { return name_; }

  void Run();   // until Stop; may run again after it
  void Stop();  // any thread
  bool stopped() const { return stop_.load(std::memory_order_acquire); }  // of a driven loop
  void Post(Task task);  // any thread; from the loop's own thread it costs no lock and no wake

  // A driven loop's turn has two steps, between which time may pass: it wakes (and reads its
  // clock); then it takes the input that has come, which `input` delivers, and acts on it.
  void DriveWake() { Woke(); }
  void DriveTurn(const std::function<void()>& input);
  bool HasWork() const;    // for a turn at once, timers aside
  Time NextTimer() const;  // kNever: none is set

  bool OnThisThread() const;
  // Says what the loop works on until it says something else, or the turn ends: for a Watchdog.
  void Doing(const Activity& activity) { watch_->Note(activity); }
  std::shared_ptr<const LoopWatch> watch() const { return watch_; }
  // When the loop last woke: for timers and arrival stamps.
  Time wake_time() const { return wake_time_; }
  // Taken after polling, or now if asked for outside a turn's end.
  Time now() const { return now_; }
  Time Refresh();  // reads the clock
  // The wall clock minus now(). It changes only when that clock is set, and may then lag a minute.
  Micros wall_offset();
  // How long the loop has waited for something to do since it was made, by the wall clock: a thread
  // that the machine keeps from running in the middle of a turn does not wait.
  Micros idle_time() const { return idle_time_; }

  // During a socket's event: for how long earlier turns have had no time for it.
  Micros event_delay() const;

  // `task` acts at the end of this turn, once however often it is woken.
  void Wake(TurnTask& task, Phase phase);
  // Called before `task` dies, if it may be queued.
  void Forget(TurnTask& task);
  // Runs once per turn after everything else, and before blocking: quiescence (mvcc views).
  void SetQuiescence(std::function<void(bool blocking)> hook) { quiesce_ = std::move(hook); }

  // Runs `task` at `when` or just after, once. Timers of 20 ms and more land on a 10 ms grid.
  using TimerId = std::uint64_t;
  TimerId RunAt(Time when, Task task);
  void Cancel(TimerId id);

 private:
  struct Timers;

  Time ReadClock() const { return driver_ == nullptr ? clock_.Now() : driver_->Now(); }
  void Turn();
  std::size_t AwaitEvents();
  void HandleEvents(std::size_t collected);
  void Interrupt();
  void Woke();
  void FinishTurn();
  void NoteBacklog();
  bool RunPosted();  // whether there was anything
  void RunWoken();
  void ArmTimer();
  void FireTimers();

  const std::string name_;
  const std::shared_ptr<LoopWatch> watch_ = std::make_shared<LoopWatch>();
  const SystemClock clock_{};
  const Clock* const driver_ = nullptr;  // of a driven loop; otherwise there is context_
  std::unique_ptr<AsioContext> context_;
  std::atomic<bool> stop_{false};
  Time wake_time_ = 0;
  Time now_ = 0;
  Time blocked_at_ = kNever;  // kNever: it has not waited since the last turn
  Micros idle_time_ = 0;
  Micros wall_offset_ = 0;
  Time wall_offset_expires_ = 0;
  Time polled_at_ = 0;  // the start of the last turn that collected events
  bool polls_ = true;   // whether the next one does
  std::vector<Task> own_posted_;
  std::vector<TurnTask*> cores_;
  std::vector<TurnTask*> flushers_;
  std::vector<TurnTask*> running_;   // the batch RunWoken is in
  std::vector<Task> running_tasks_;  // the batch RunPosted is in
  std::function<void(bool)> quiesce_;
  std::unique_ptr<Timers> timers_;

  std::mutex mutex_;  // protects posted_
  std::vector<Task> posted_;
  std::atomic<bool> has_posted_{false};
  std::atomic<bool> may_block_{false};  // other threads must interrupt the context to be heard
};

}  // namespace coppice::io
