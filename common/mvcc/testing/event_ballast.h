#pragma once

#include <memory>

#include "common/mvcc_types/watch_source.h"

namespace coppice::mvcc {

// For tests: takes `bytes` of `memory`, as a stalled client's events do.
inline EncodedEventsPtr Ballast(const EventMemory& memory, std::size_t bytes) {
  auto events = std::make_shared<EncodedEvents>();
  events->bytes.resize(bytes);
  return memory.Intern(events);
}

}  // namespace coppice::mvcc
