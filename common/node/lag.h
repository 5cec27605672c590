#pragma once

#include <cstdint>

#include "common/base/time.h"

// What follows when a voter or learner is behind. LagMeter measures, DecideLag decides, and the
// rest of the node obeys its verdict (docs/internals/adr/0060-slow-voters.md). Pure.
namespace coppice::node {

// Lag is how far a node is behind, in time. A "wait" lasts from an entry's commit to its apply.
struct Lag {
  Micros wait = 0;       // the running one
  Micros wait_max = 0;   // the longest recent one
  Micros slow_for = 0;   // the sum of the latest waits, as far back as all were slow
  Micros slow_wait = 0;  // the latest of those
  // The longest recent time to apply what the most advanced voter had applied. Whatever delays all
  // nodes alike does not count, so that voter never trails, and neither does the only one.
  Micros trailing = 0;
  Micros standstill = 0;       // since the applied index should have advanced
  Micros etcd_standstill = 0;  // since an attached cluster should have completed a ReadIndex round
};

// Trouble is why a node is unready for its lag. All but the first two mean that it is stalled.
enum class Trouble : std::uint8_t {
  kNone,
  kSlow,  // linearizable reads time out here, while another node would answer them
  kLogFull,
  kApplyFails,
  kEtcdUnreachable,
  kAwaitsEtcd,  // the only stall that does not hold up writes
  kAwaitsSnapshot,
  kStandstill,
};

constexpr bool IsStall(Trouble trouble) {
  return trouble > Trouble::kSlow;
}
// Returns a string literal, or null for kNone.
const char* Describe(Trouble trouble);

struct LagEvidence {
  Lag lag{};
  Trouble before = Trouble::kNone;  // the previous verdict
  Micros election_timeout = kSecond;
  bool leads = false;
  bool applied_in_term = true;       // it has applied an entry of the current term
  std::uint64_t overflow_bytes = 0;  // Applier::overflow_bytes
  std::uint64_t store_bytes = 0;     // what a snapshot of its own store would transfer
  std::uint64_t fetched_bytes = 0;   // of a snapshot that is arriving, or waits to be installed
  std::uint64_t log_free_bytes = UINT64_MAX;
  bool stuck = false;        // Applier::stuck
  bool apply_fails = false;  // Applier::failing
  bool log_full = false;
  bool needs_snapshot = false;
  bool etcd_unreachable = false;  // and the node waits for it
};

struct LagVerdict {
  enum class Admits : std::uint8_t { kAll, kSmall, kNone };
  enum class HandOver : std::uint8_t { kNo, kAfterBackoff, kAtOnce };

  static constexpr Micros kTrailingMax = 5 * kSecond;  // etcdctl's timeout
  static constexpr Micros kRecovered = 2 * kSecond;
  // A flush of the store holds up apply for several syncs, each of which may take seconds.
  static constexpr Micros kStandstillMax = 15 * kSecond;
  // A backlog leaves this much of the disk free. A snapshot may take a third of it, which makes up
  // for the entries that arrive between two measurements.
  static constexpr std::uint64_t kDiskReserveBytes = 96U << 20;

  Trouble trouble = Trouble::kNone;
  Admits admits = Admits::kAll;        // which writes it proposes while it leads
  HandOver hand_over = HandOver::kNo;  // while it leads, if another voter is faster
  bool skips_ahead = false;            // a snapshot is to replace this follower's backlog
  bool takes_entries = true;           // false: this follower's disk has no room for more
};

LagVerdict DecideLag(const LagEvidence& evidence);

}  // namespace coppice::node
