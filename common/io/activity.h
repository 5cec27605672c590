#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

namespace coppice::io {

// Origin says who a request came from: a client's address, or the node that forwarded it.
struct Origin {
  // The halves of the client's IPv6 address, in the machine's byte order; ::ffff:a.b.c.d for IPv4.
  // With port 0 a node forwarded the request: `low` is its id, and `high` a number by which it
  // tells its clients apart (io::Envelope::client).
  std::uint64_t high = 0;
  std::uint64_t low = 0;
  std::uint16_t port = 0;

  // `address` has the 4 bytes of IPv4 or the 16 of IPv6, in network order.
  static Origin FromBytes(std::string_view address, std::uint16_t port);
  std::string ToString() const;  // "10.0.0.7:41202", "[fd00::7]:41202", "node 8e9e05c52164694d"
};

// Activity is what an event loop works on: a request, or a chore of the process's own.
struct Activity {
  const char* what = "";    // a literal: "Range", "apply"
  std::uint64_t bytes = 0;  // of the request, or of what is worked on
  Origin origin{};          // of a request
};

// LoopWatch shows other threads what an event loop does: whether it is in the middle of a turn, and
// with which activity. A turn costs the loop a few plain stores. A worker thread has one too, with
// a turn for each task.
// Thread: Begin, End, Note and SetThread are the loop's; the rest any. Reading an activity while
// the loop notes another one may mix the two.
class LoopWatch {
 public:
  void Begin() {
    const std::uint64_t turn = turn_.load(std::memory_order_relaxed);
    if (turn % 2 != 0) return;
    what_.store("", std::memory_order_relaxed);
    turn_.store(turn + 1, std::memory_order_relaxed);
  }
  void End() {
    const std::uint64_t turn = turn_.load(std::memory_order_relaxed);
    if (turn % 2 != 0) turn_.store(turn + 1, std::memory_order_relaxed);
  }
  void Note(const Activity& activity) {
    Begin();
    what_.store(activity.what, std::memory_order_relaxed);
    bytes_.store(activity.bytes, std::memory_order_relaxed);
    high_.store(activity.origin.high, std::memory_order_relaxed);
    low_.store(activity.origin.low, std::memory_order_relaxed);
    port_.store(activity.origin.port, std::memory_order_relaxed);
  }
  void SetThread(pid_t id) { thread_.store(id); }  // 0: none runs the loop

  std::uint64_t turn() const { return turn_.load(std::memory_order_relaxed); }  // odd: in one
  pid_t thread() const { return thread_.load(); }
  Activity activity() const;

 private:
  std::atomic<std::uint64_t> turn_{0};
  std::atomic<const char*> what_{""};
  std::atomic<std::uint64_t> bytes_{0};
  std::atomic<std::uint64_t> high_{0};
  std::atomic<std::uint64_t> low_{0};
  std::atomic<std::uint16_t> port_{0};
  std::atomic<pid_t> thread_{0};
};

}  // namespace coppice::io
