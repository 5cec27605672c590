#pragma once

#include <atomic>
#include <cstdint>

namespace coppice::api {

// HighWaterMarks records the newest state that any loop of a process has reported to a client. A
// watch that opens without a ReadIndex round must not contradict it (ADR 0036). The marks last as
// long as the process follows one cluster.
//
// A mark is raised before the response is written. A request that was sent after that response is
// ordered behind it by the sockets, so relaxed operations suffice. Raising a mark that is already
// high enough costs one load. Thread: any.
struct HighWaterMarks {
  class Mark {
   public:
    std::int64_t get() const { return value_.load(std::memory_order_relaxed); }
    void Raise(std::int64_t to) {
      for (std::int64_t old = get(); old < to;) {
        if (value_.compare_exchange_weak(old, to, std::memory_order_relaxed)) return;
      }
    }

   private:
    std::atomic<std::int64_t> value_{0};
  };

  Mark revision;
  Mark compaction;
  // When the process last relayed a successful AuthEnable, and any change to users and roles, which
  // its own rules may still lack. Local clock; 0: never.
  Mark auth_enabled_at;
  Mark rules_changed_at;
};

}  // namespace coppice::api
