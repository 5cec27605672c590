#pragma once

#include <cstddef>
#include <string_view>

#include "common/mvcc_types/key_range.h"
#include "common/mvcc_types/watch_source.h"

namespace coppice::replica {

// Appends one event, as a WatchResponse.events field, to `out`. `kv` and `prev_kv` (empty: none)
// are encoded mvccpb.KeyValue bytes.
void AppendEvent(mvcc::EncodedEvents& out, bool is_delete, std::string_view kv,
                 std::string_view prev_kv);

// The events of `events` that `filters` let pass; null if none. Shares `events` if all do.
mvcc::EncodedEventsPtr Filter(const mvcc::EncodedEventsPtr& events, mvcc::WatchFilters filters);

// The events of `events` whose keys are in `range`; null if none. Shares `events` if all are.
mvcc::EncodedEventsPtr Within(const mvcc::EncodedEventsPtr& events, const mvcc::KeyRange& range);

// A copy of `events` in which none has a prev_kv.
mvcc::EncodedEventsPtr WithoutPrevKv(const mvcc::EncodedEvents& events);

// The key of event `i`; empty if it has none, which no encoder makes.
std::string_view KeyOf(const mvcc::EncodedEvents& events, std::size_t i);

// Appends the events [first, last) of `from` to `out` as they are.
void CopyEvents(const mvcc::EncodedEvents& from, std::size_t first, std::size_t last,
                mvcc::EncodedEvents& out);

// Reasons of cancellation that clients see.
constexpr std::string_view kWatchCompacted =
    "etcdserver: mvcc: required revision has been compacted";
constexpr std::string_view kWatchTooLarge =
    "etcdserver: the events of one revision exceed the memory limit: read the keys again";
constexpr std::string_view kWatchDamaged =
    "etcdserver: this member's store is damaged: what was asked for cannot be read there";
constexpr std::string_view kWatchTooSlow =
    "etcdserver: watcher took no events for too long and fell out of recent history";

}  // namespace coppice::replica
