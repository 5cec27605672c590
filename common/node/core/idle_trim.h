#pragma once

#include <cstddef>
#include <optional>

#include "common/base/time.h"

namespace coppice::node {

// IdleTrim decides when a node shrinks its caches of recent log entries and watch events. They let
// lagging peers and watchers catch up without the disk, so a node that is written to keeps them
// whole. Once the writes have been light for a while, the caches shrink a slice at a time.
// Pure. Thread: the core loop's.
class IdleTrim {
 public:
  static constexpr Micros kIdleAfter = 10 * kSecond;
  static constexpr std::size_t kBusyBytes = 1U << 20;  // written within kIdleAfter
  static constexpr std::size_t kKeptBytes = 2U << 20;  // of each cache
  static constexpr std::size_t kSliceBytes = 1U << 20;
  static constexpr Micros kSlicePause = 10 * kMillisecond;

  // `cache_bytes` is the capacity of the largest cache, which may be full at the start.
  IdleTrim(Time now, std::size_t cache_bytes)
      : cache_bytes_(cache_bytes), held_(cache_bytes), due_(now + kIdleAfter) {}

  // So many bytes of entries and events were added to the caches.
  void Wrote(Time now, std::size_t bytes);
  // Returns the size to which each cache is to shrink now, if any. A series ends with kKeptBytes,
  // which is repeated every kIdleAfter while the node stays idle.
  std::optional<std::size_t> Step(Time now);
  Time NextDeadline() const { return due_; }

 private:
  std::size_t cache_bytes_;
  std::size_t held_;         // no cache has more
  std::size_t written_ = 0;  // since the wait for due_ began
  Time due_;
};

}  // namespace coppice::node
