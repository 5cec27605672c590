#pragma once

#include <algorithm>
#include <utility>

#include "common/node/reads/pending_read.h"
#include "common/replica/read/pacer.h"
#include "common/replica/read/read_slack.h"

namespace coppice::node {

// RoundPacer decides when an I/O loop requests the next ReadIndex round, so that more reads share
// it (ADRs 0036 and 0065). Linearizable reads of keys wait for the replica::Pacer. Any other read
// in the batch ends the wait. So does a forwarded one, which its proxy has paced already, unless
// the leader is another node and is busy. No read is held past replica::kReadPauseMax in total.
// Pure. Thread: its I/O loop's.
class RoundPacer {
 public:
  struct Delays {
    Micros paused;  // the longest that a read of the round has been held, at all hops so far
    Micros slack;   // how much longer the replica::ReadGate may hold them all
  };

  // A read enters or leaves the replica::ReadQueue.
  void Add(Time now, PendingRead& read, bool is_leader) {
    const io::Origin& client = read.activity.origin;
    const bool forwarded = client.port == 0;  // all such reads count as one connection
    const std::uint64_t connection = forwarded ? 0 : client.high ^ client.low ^ client.port;
    if (read.pacing.leader_busy) leader_busy_until_ = now + kLeaderBusyFor;
    const bool spares_leader = now < leader_busy_until_ && !is_leader;
    read.paced = read.linearizable() && !std::holds_alternative<Question>(read.body);
    if (read.paced) pacer_.Arrived(now, connection);
    pacer_.PacePipelines(spares_leader);
    urgent_ = urgent_ || !read.paced || (forwarded && !spares_leader);
    paused_since_ = std::min(paused_since_, now - read.pacing.paused);
    const bool has_slack = read.paced && !forwarded;
    slack_until_ = std::min(slack_until_, has_slack ? now + slack_.Take(now, connection) : 0);
  }
  void Remove(PendingRead& read) {
    if (std::exchange(read.paced, false)) pacer_.Ended();
  }

  // Returns whether the next round must wait, and sets held_until() to that time or kNever.
  bool Hold(Time now, bool reads_wait) {
    if (!reads_wait) paused_since_ = slack_until_ = kNever;
    const bool paces = reads_wait && !urgent_;
    const Time due = paces ? std::min(pacer_.Due(), replica::PausesEndAt(paused_since_)) : 0;
    held_until_ = now < due ? due : kNever;
    return now < due;
  }
  Time held_until() const { return held_until_; }

  Delays BeginRound(Time now, Micros wall_offset) {
    pacer_.Sent(now);
    pacer_.SetWallOffset(wall_offset);
    urgent_ = false;
    return {replica::PausedFor(std::exchange(paused_since_, kNever), now),
            std::max<Micros>(std::exchange(slack_until_, kNever) - now, 0)};
  }
  void EndRound(Micros latency) {
    shortest_round_ = shortest_round_ == 0 ? latency : std::min(shortest_round_, latency);
    average_round_ += (std::min(latency, replica::kReadPauseMax) - average_round_) / 8;
    pacer_.SetLatency(average_round_);
  }
  // The lowest latency since TakeShortestRound was last called, or 0 if no round has ended.
  Micros shortest_round() const { return shortest_round_; }
  Micros TakeShortestRound() { return std::exchange(shortest_round_, 0); }

 private:
  // Proxies learn of the leader's load at different times, and pacing itself lowers it.
  static constexpr Micros kLeaderBusyFor = 2 * kSecond;

  replica::Pacer pacer_;
  replica::ReadSlack slack_;
  Time leader_busy_until_ = 0;
  Micros average_round_ = 0;
  Micros shortest_round_ = 0;

  // The batch of reads that wait for the next round.
  bool urgent_ = false;
  Time paused_since_ = kNever;
  Time slack_until_ = kNever;
  Time held_until_ = kNever;
};

}  // namespace coppice::node
