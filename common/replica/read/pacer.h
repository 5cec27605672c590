#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>

#include "common/base/time.h"
#include "common/replica/read/overlap.h"

namespace coppice::replica {

// Pacer decides when a batch of linearizable reads leaves: for the backends in a proxy, and for a
// ReadIndex round in a voter or learner. A round costs the cluster about the same for one read as
// for hundreds, and reads from many connections arrive one by one. So while many connections are
// active, a read waits briefly for others (ADRs 0036 and 0065). Deep pipelines on a few
// connections form batches by themselves, so they wait only if the owner asks for it.
//
// A batch leaves when it has a read for every second client, so clients that wait for their answers
// are not slowed down by the timer. A connection may carry many clients, so their number is
// estimated from the most reads that were unanswered at once.
//
// Otherwise a batch leaves a pause after the previous one. The pause follows the latency of the
// reads, which is short while the cluster has time to spare. But if reads keep arriving in bursts,
// they are queuing in their clients, and a longer pause costs them little. The longest pause ends
// at a tick: a multiple of kReadPauseMax on the wall clock. The batches of all loops and nodes then
// leave together, and share rounds at the voters. Wrong clocks only make them share fewer.
//
// Pure. Thread: its loop's.
class Pacer {
 public:
  static constexpr std::size_t kConnectionsMin = 16;
  static constexpr Micros kWindow = 100 * kMillisecond;  // in which a connection counts as active
  // The longest pause applies while kBurstWindows of the last kWindowsKept have had a burst.
  static constexpr std::size_t kBurstWindows = 3;
  static constexpr std::size_t kWindowsKept = 8;

  // How long a batch usually takes to be answered.
  void SetLatency(Micros latency) { latency_ = latency; }
  // Whether bursts on fewer than kConnectionsMin connections wait too.
  void PacePipelines(bool paces) { paces_pipelines_ = paces; }
  // The wall clock minus the clock of `now`.
  void SetWallOffset(Micros offset) { wall_offset_ = offset; }
  // A read joins the batch.
  void Arrived(Time now, std::uint64_t connection);
  // A read that has arrived is answered or given up.
  void Ended() { --unanswered_; }
  // When the batch is to leave.
  Time Due() const;
  void Sent(Time now) {
    sent_at_ = now;
    batch_ = 0;
  }

 private:
  // Unanswered reads that are not yet a burst: by chance on many connections, and on a few.
  static constexpr std::size_t kBurstMin = 24;
  static constexpr std::size_t kPipelinedMin = 64;

  bool HadBurst() const;
  void BeginWindow(Time now);

  std::bitset<1024> seen_;       // hashes of the connections in this window
  std::size_t connections_ = 0;  // in the previous window; collisions lower it
  std::size_t clients_ = 0;      // likewise
  std::size_t arrived_ = 0;      // in this window
  std::size_t unanswered_ = 0;
  std::size_t unanswered_max_ = 0;    // in this window
  std::bitset<kWindowsKept> bursts_;  // the previous windows that had one
  bool bursting_ = false;
  bool paces_pipelines_ = false;
  std::size_t batch_ = 0;
  Time window_from_ = 0;
  Time sent_at_ = 0;
  Micros latency_ = 0;
  Micros wall_offset_ = 0;
};

}  // namespace coppice::replica
