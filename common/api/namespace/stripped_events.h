#pragma once

#include <cstddef>
#include <string_view>
#include <tuple>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "common/base/shared_bytes.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::api {

// StrippedEvents removes namespaces from the events that one loop delivers. All watchers that get
// the same events share the result, which EventMemory charges like any other. Thread: the loop's.
class StrippedEvents {
 public:
  explicit StrippedEvents(mvcc::EventMemory memory) : memory_(std::move(memory)) {}

  // All keys of `events` are inside the namespace. The result is valid until the next call.
  const mvcc::EncodedEventsPtr& Of(const mvcc::EncodedEventsPtr& events, std::string_view prefix);
  // Whether `bytes` are too many to strip in one turn. Such events are taken by SliceOf instead.
  bool NeedsSlices(std::size_t bytes) const { return bytes > memory_.limits().step; }
  // Returns the whole events between those offsets. They keep their size (StreamStripper).
  SharedBytes SliceOf(const mvcc::EncodedEventsPtr& events, std::string_view prefix,
                      std::size_t begin, std::size_t end);
  // Releases all events. The owner calls it in each turn.
  void Clear() {
    if (!kept_.empty()) kept_.clear();
    kept_bytes_ = 0;
  }

 private:
  struct Pair {
    mvcc::EncodedEventsPtr full;  // keeps its address from being reused
    mvcc::EncodedEventsPtr stripped;
  };

  // The prefix's size, because the events have only one prefix of each size; and a slice's offsets.
  using Key = std::tuple<const mvcc::EncodedEvents*, std::size_t, std::size_t, std::size_t>;

  const mvcc::EncodedEventsPtr& Keep(const Key& key, Pair pair);

  const mvcc::EventMemory memory_;
  absl::flat_hash_map<Key, Pair> kept_;
  std::size_t kept_bytes_ = 0;
};

}  // namespace coppice::api
