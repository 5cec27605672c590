#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/mvcc_types/watch_source.h"

// What a MuxClient and its MuxServer send each other, in order and without loss. The client numbers
// sinks and watchers from 1 and reuses no number. Messages for those that are gone are ignored.
namespace coppice::proxy {

struct MuxRequest {
  enum class Kind : std::uint8_t {
    kPrepare,
    kOpen,        // `value`: the revision at which the sink was told that it opened
    kClose,       // also after kCanceled and kUndeliverable
    kCredit,      // `value`: bytes; negative for events of groups that the sink has queued
    kProgress,    // of the watcher; without one, of the sink once it has reached `value`
    kRewind,      // the watcher has dropped its group's events from revision `value` on
    kLoopCredit,  // `value`: bytes of kGroupEvents
  };
  Kind kind{};
  std::uint64_t sink = 0;
  std::uint64_t watcher = 0;
  std::int64_t value = 0;
  std::shared_ptr<const mvcc::WatchSpec> spec{};  // of kPrepare
};

struct MuxReply {
  enum class Kind : std::uint8_t {
    kReady,  // it may open at `revision` or later
    kEvents,
    kCanceled,       // `revision`: the compaction's, or 0
    kUndeliverable,  // `revision`: the last one that it cannot get
    kProgress,
    kSinkProgress,  // `watcher`: how many kOpen and kRewind of the sink it covers
    kJoined,        // the watcher gets the events of `group`, but none below `revision`
    kLeft,
    kGroupEvents,
    kRewound,  // answers kRewind; the watcher's events and progress between the two are void
  };
  Kind kind{};
  std::uint64_t sink = 0;
  std::uint64_t watcher = 0;
  Revision revision = 0;
  std::uint64_t group = 0;
  mvcc::EncodedEventsPtr events{};
  std::unique_ptr<const std::string> reason{};  // of kCanceled and kUndeliverable
};

// The credit of each sink, in bytes by CostOf. One revision may overdraw it.
constexpr std::int64_t kMuxWindow = 256 << 10;
// The credit of a loop for kGroupEvents, in such windows.
constexpr std::int64_t kLoopWindows = 4;

}  // namespace coppice::proxy
