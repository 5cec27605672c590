#pragma once

#include <array>
#include <atomic>
#include <bitset>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/mvcc/store.h"
#include "common/mvcc_types/key_range.h"

namespace coppice::node {

// EventFeed carries event batches from the core loop to I/O loops on other threads, and tells which
// of them must wake up. A loop gets every batch, but may sleep while none can match its ranges
// (ADR 0036). The filter thus decides only when a batch is taken, and cannot lose an event.
//
// The filter holds a hash of the prefix that the keys of each range share. A collision, or a range
// that is narrower than its prefix, causes a needless wake-up.
//
// Thread: Push on the core loop's, Holds on any, and the rest on that of `loop`.
class EventFeed {
 public:
  using Loops = std::bitset<64>;
  using Batches = std::vector<mvcc::EventBatchPtr>;
  // A loop is woken when this much is queued for it. The queues share the batches.
  static constexpr std::size_t kQueuedBytesMax = 256U << 10;

  explicit EventFeed(int loops);

  // Queues the batches for `watching`, and returns those of them that must be woken.
  Loops Push(Loops watching, const Batches& batches);
  bool Holds(int loop);

  // Counts a range in or out. Call Take after adding one: a queued batch may match it.
  void CountRange(int loop, const mvcc::KeyRange& range, bool added);
  Batches Take(int loop);
  // Makes the next Push wake the loop, whatever its keys. Returns false if there is something to
  // take already.
  bool AwaitNext(int loop);

 private:
  static constexpr std::size_t kPrefixBytesMax = 128;
  static constexpr std::size_t kHashes = 8192;

  struct alignas(64) Inbox {
    std::unordered_map<std::size_t, std::size_t> ranges;  // by cell
    std::mutex mutex;                                     // protects the rest
    std::vector<std::shared_ptr<const Batches>> queue;
    std::size_t bytes = 0;
    bool awaits_next = false;
  };

  Inbox& At(int loop) { return inboxes_[static_cast<std::size_t>(loop)]; }
  Loops Match(std::string_view key) const;

  std::vector<Inbox> inboxes_;
  // A bit for each loop that has such a prefix: first by hash, then by length.
  std::array<std::atomic<std::uint64_t>, kHashes + kPrefixBytesMax + 1> cells_{};
};

}  // namespace coppice::node
