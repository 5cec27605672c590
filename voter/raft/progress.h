#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "voter/raft/health.h"
#include "voter/raft/round_trip.h"

namespace coppice::raft {

// What a leader knows of one peer's log and how it sends to it.
//
//   probe      where the logs agree is not known: one append at a time, until one is accepted
//   replicate  appends leave before the ones before them are answered, a bounded number of them
//   snapshot   the peer needs entries that the log no longer has; it is fetching a snapshot
//
// A small window makes for large batches. To a distant peer it would make entries wait for most of
// a round trip, so further appends leave beyond it, evenly spaced over the measured round trip.
//
// Invariant: match < next.
class Progress {
 public:
  enum class State { kProbe, kReplicate, kSnapshot };

  Progress(Index next, Time now) : next_(next), contact(now) {}

  State state() const { return state_; }
  Index match() const { return match_; }  // durable at the peer and equal to the leader's
  Index next() const { return next_; }    // the first entry that has not been sent
  std::size_t in_flight() const { return in_flight_.size(); }

  // Whether entries may be sent now.
  bool CanSend(int in_flight_max) const;
  // When an append may leave although that window is full. kNever: not before the next answer.
  Time PacedAt(int in_flight_max, Time now) const;
  // Whether one more append fits the hard limits, beyond which no window grows.
  bool HasRoom() const;
  // An append of entries up to `last` was sent (last = next - 1: a probe without entries).
  void Sent(Index last, Time now, std::size_t bytes = 0);
  // How many entries up to `last` the peer lacks, other than for its distance.
  std::uint64_t Lag(Index last, Time now) const;
  Micros round_trip() const { return round_trip_.value(); }
  // Entries are being read from the WAL for this peer; nothing else is sent meanwhile.
  void Reading() { reading_ = true; }
  bool reading() const { return reading_; }
  void ReadDone() { reading_ = false; }

  // Everything up to `match` is durable at the peer, which accepted an append of this term.
  void Accepted(Index match);
  // The peer refused the append after `prev`; the logs can agree at `agree` at the latest. False:
  // a late answer, nothing changes.
  bool Refused(Index prev, Index agree);
  void BecomeProbe();
  void BecomeSnapshot() { Become(State::kSnapshot); }

 private:
  struct InFlight {
    Index last;
    Time sent_at = 0;
    std::size_t bytes = 0;
  };

  void Become(State state);
  // The peer is far away, and by `when` no append is overdue: nothing queues on the way or there.
  bool WaitsOnlyForDistance(Time when) const;

  State state_ = State::kProbe;
  Index match_;
  Index next_;
  bool probing_ = false;  // a probe is out
  bool reading_ = false;
  std::deque<InFlight> in_flight_;  // the unanswered appends
  RoundTrip round_trip_;

 public:
  // Bookkeeping of what was sent and heard; it has no rules of its own.
  Time contact;                   // when the peer last answered in this term
  Time snapshot_sent_at = 0;      // in state snapshot
  Index sent_commit;              // the highest commit index it could take over
  std::uint64_t sent_round = 0;   // the newest read round it was sent...
  std::uint64_t echo = 0;         // ...and the newest it echoed
  std::uint64_t timed_round = 0;  // the round whose answer is being timed; 0 = none...
  Time timed_at = 0;              // ...and when it was sent
  Micros srtt = 0;                // smoothed round trip; 0 = not measured
  Health health;                  // as last reported...
  Time health_at = 0;             // ...at this time

  // A follower repeats its report while the trouble lasts. Its last, healthy one may be lost.
  bool ReportLapsed(Micros election_timeout) const {
    return contact - health_at >= election_timeout;
  }
  void SentRound(std::uint64_t round, Time now);
  void Echoed(std::uint64_t round, Time now);
  // How long an answer is likely to take, counting a question that is waiting for its answer now.
  Micros ResponseTime(Time now) const;
};

}  // namespace coppice::raft
