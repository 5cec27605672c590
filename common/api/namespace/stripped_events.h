#pragma once

#include <cstddef>
#include <string_view>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "common/mvcc/types/watch_source.h"

namespace coppice::api {

// StrippedEvents removes namespaces from the events that one loop delivers. All watchers that get
// the same events share the result, which EventMemory charges like any other. Thread: the loop's.
class StrippedEvents {
 public:
  explicit StrippedEvents(mvcc::EventMemory memory) : memory_(std::move(memory)) {}

  // All keys of `events` are inside the namespace. The result is valid until the next call.
  const mvcc::EncodedEventsPtr& Of(const mvcc::EncodedEventsPtr& events, std::string_view prefix);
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

  const mvcc::EventMemory memory_;
  // By the prefix's size, because the events have only one prefix of each size.
  absl::flat_hash_map<std::pair<const mvcc::EncodedEvents*, std::size_t>, Pair> kept_;
  std::size_t kept_bytes_ = 0;
};

}  // namespace coppice::api
