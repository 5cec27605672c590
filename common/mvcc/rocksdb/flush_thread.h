#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>

#include "common/base/status.h"
#include "common/base/thread.h"

namespace coppice::mvcc {

// FlushThread runs flushes so that their callers can stop waiting, which DB::Flush does not allow.
// Thread: any.
class FlushThread {
 public:
  void Start(std::function<Status()> flush);
  // Waits for the running flush. Nobody may be in Flush, or call it later.
  void Stop();

  // Returns the result of a flush that began after the call. Returns DeadlineExceeded after
  // `timeout`, and ResourceExhausted after Interrupt; the flush then continues.
  Status Flush(std::optional<std::chrono::milliseconds> timeout);
  // Ends the calls of Flush that are waiting now.
  void Interrupt(const std::string& reason);

 private:
  void Run(const std::function<Status()>& flush);

  Thread thread_;
  std::mutex mutex_;  // protects the rest
  std::condition_variable changed_;
  std::uint64_t requested_ = 0;
  std::uint64_t completed_ = 0;  // the last request that `result_` covers
  Status result_;
  std::uint64_t interrupted_ = 0;  // the last request that `reason_` covers
  std::string reason_;
  bool stopping_ = false;
};

}  // namespace coppice::mvcc
