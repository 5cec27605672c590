#pragma once

#include <cstddef>
#include <deque>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/api/urls.h"
#include "common/base/rng.h"
#include "common/io/turns.h"
#include "common/node/snapshot/source_link.h"

namespace coppice::node {

// The memory and disk space that a node has for a snapshot.
struct SnapshotRoom {
  std::uint64_t index_bytes = 0;  // 0: no limit
  std::uint64_t disk_bytes = 0;   // 0: no limit
};

// SourceRace finds the best snapshot source that answers.
//
// A source that fails is followed by the next at once. One that is silent has a head start, first
// to connect and then to answer, after which the next ones join the race. Their number doubles each
// time, so that many dead hosts cost only a few head starts. Connected sources are asked for the
// first part one at a time, in order. The first to begin an answer wins and the others are closed,
// so a loser sends at most that one part. Thread: the loop's.
class SourceRace {
 public:
  static constexpr Micros kHeadStart = 1 * kSecond;

  SourceRace(io::Turns& turns, io::Transport& transport, Rng rng)
      : turns_(turns), transport_(transport), rng_(rng) {}

  // Forgets everything, and begins with these sources, best first.
  void Reset(const std::vector<api::Url>& sources, SnapshotRoom room, StateQuestion::Files files);
  // The same, with the question of the last Reset.
  void Retry(const std::vector<api::Url>& sources);
  // Closes the connections. The next Step dials them again.
  void Suspend();
  const StateQuestion& first_question() const { return question_; }
  // Returns the winner, with its request for the first part, or null. Stepped again after that, it
  // races the remaining sources, the silent ones last.
  std::unique_ptr<SourceLink> Step(Time now);
  Time NextDeadline() const { return next_deadline_; }
  bool exhausted() const { return waiting_.empty() && runners_.empty(); }

  void NoteFailure(const api::Url& url, std::string_view cause);
  // Returns "HOST:PORT: cause" of the first few sources that failed since the last call.
  std::string TakeFailures();

 private:
  struct Runner {
    std::unique_ptr<SourceLink> link;
    Time since = 0;  // it was dialed or, later, asked
  };

  void DropFailed(Time now);
  std::unique_ptr<SourceLink> TakeWinner(Time now);
  Time Advance(Time now);

  io::Turns& turns_;
  io::Transport& transport_;
  Rng rng_;
  StateQuestion question_;
  std::deque<api::Url> waiting_;  // not dialed yet
  std::vector<Runner> runners_;   // best first
  Time next_deadline_ = kNever;
  std::string failures_;
  std::size_t failed_ = 0;
};

}  // namespace coppice::node
