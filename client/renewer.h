#pragma once

#include <optional>
#include <stop_token>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "client/concurrency_types.h"
#include "client/keep_alive.h"

namespace coppice::client {

// Renewer carries out KeepAlive's decisions for one Session. Internal to the library.
//
// Thread: any. Owns one thread. No lock is held over a call or a stop callback.
class Renewer {
 public:
  Renewer(Client& client, LeaseId lease, const KeepAlive::Start& start);
  ~Renewer();
  Renewer(const Renewer&) = delete;
  Renewer& operator=(const Renewer&) = delete;

  bool started() const { return thread_.joinable(); }  // false if the system refused the thread
  // Stops renewing. Does not wait for the thread, so a stop callback may call it.
  void Stop();
  void ReportLeaseGone() { Step(KeepAlive::LeaseGone{}); }

  Status status();
  Micros time_left();
  // Returns status() once it is an error, or at the deadline or the stop.
  Status Wait(Time deadline, const std::stop_token& stop);
  std::stop_token ended() const { return ended_.get_token(); }

 private:
  void Run();
  // Returns false if the session has ended.
  bool AwaitDeadline();
  KeepAlive::Action Step(const KeepAlive::Event& event);
  KeepAlive::Event Renew(const KeepAlive::Renew& renew);
  Status StatusLocked(Time now) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  void SleepLocked(Time until) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Client& client_;
  const LeaseId lease_;
  std::stop_source ended_;
  absl::Mutex mutex_;
  absl::CondVar changed_;
  KeepAlive keep_alive_ ABSL_GUARDED_BY(mutex_);
  Status end_ ABSL_GUARDED_BY(mutex_);  // the first reason for which the session ended
  std::thread thread_;
};

// The error of a call that could not start the thread that it needs for `purpose`.
Status ThreadRefused(const std::string& purpose);

}  // namespace coppice::client
