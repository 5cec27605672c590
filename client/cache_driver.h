#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <stop_token>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "client/cache_backlog.h"
#include "client/cache_core.h"
#include "client/cache_floors.h"
#include "client/cache_stream.h"
#include "client/caches.h"

namespace coppice::client {

// CacheDriver carries out the effects of one CacheCore. Internal to the library.
//
// Thread: any. Owns one thread for the stream, one for ranges and the timer, and one for the
// callback if there is one. No lock is held over a call or the callback.
class CacheDriver {
 public:
  CacheDriver(const CacheOptions& options, const CacheCoreOptions& core, Caches::Caller caller);
  CacheDriver(const CacheDriver&) = delete;
  CacheDriver& operator=(const CacheDriver&) = delete;

  // After Start, call Close and then Join before the destructor.
  void Start();
  void Close(const Status& why);
  void Join();

  const std::string& prefix() const { return options_.prefix; }
  KeySpan keys() const { return SpanOf(range_); }
  // Waits briefly if the cache lacks only its floor.
  std::optional<CacheHit> Read(const etcdserverpb::RangeRequest& request, Micros bound,
                               const CallOptions& options);
  void Count(bool hit) { (hit ? hits_ : misses_).fetch_add(1, std::memory_order_relaxed); }
  // Takes those that overlap its prefix.
  void Raise(std::span<const Floor> floors);
  Status Wait(Time deadline, const std::stop_token& stop);
  CacheStats Stats();

 private:
  void Step(CacheInput input) ABSL_LOCKS_EXCLUDED(mutex_);
  void RunStreams();
  void RunStream(const OpenStream& open);
  void RunRangesAndTimer();
  void RunCallback();

  const CacheOptions options_;
  const PrefixRange range_;
  const Caches::Caller caller_;
  std::atomic<std::uint64_t> hits_{0};
  std::atomic<std::uint64_t> misses_{0};
  CacheStream stream_;
  std::vector<std::thread> threads_;  // used only by Start and Join

  absl::Mutex mutex_;
  CacheCore core_ ABSL_GUARDED_BY(mutex_);
  Status closed_ ABSL_GUARDED_BY(mutex_);  // why it has stopped, or never started
  std::stop_source abandon_ ABSL_GUARDED_BY(mutex_);
  std::optional<OpenStream> next_stream_ ABSL_GUARDED_BY(mutex_);
  std::optional<SendRange> next_range_ ABSL_GUARDED_BY(mutex_);
  CacheBacklog backlog_ ABSL_GUARDED_BY(mutex_);
  absl::CondVar stream_wanted_;
  absl::CondVar range_or_timer_changed_;
  absl::CondVar backlog_grew_;
  absl::CondVar wait_may_end_;
};

}  // namespace coppice::client
