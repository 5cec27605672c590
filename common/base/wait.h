// What a request can wait for. The slow-request log explains its time in these terms (ADR 0045).
#pragma once

#include <cstddef>
#include <cstdint>

#include "common/base/time.h"

namespace coppice {

enum class WaitStage : std::uint8_t {
  kNone = 0,
  // Voters and learners report these, so their numbers never change.
  kApply = 1,
  kRound = 2,
  kLogSync = 3,
  kReplication = 4,  // of the leader's entries, to a quorum or to the node that is to read them
  kNoLeader = 5,
  // The node that logs the request observes these.
  kSilence,
  kPause,  // its own event loop did not run
  kNoBackend,
  kQueue,
  kBackend,  // the rest of the time at a backend
};

// The requests that a wait holds up. The numbers never change.
enum class WaitPath : std::uint8_t { kAll = 0, kReads = 1, kWrites = 2 };
constexpr std::size_t kWaitPaths = 3;

// Wait is a period in which a node's oldest request on one path made no progress.
struct Wait {
  static constexpr Micros kMin = 10 * kMillisecond;  // shorter ones are normal work

  WaitStage stage = WaitStage::kNone;
  WaitPath path = WaitPath::kAll;
  Time began = 0;
  Time ended = 0;
  bool open = false;  // it was still going on at `ended`
  bool operator==(const Wait&) const = default;
};

}  // namespace coppice
